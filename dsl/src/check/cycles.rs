//! Finds cycles in a graph.

/// Maximum number of cycles reported.
const MAX_CYCLES: usize = 20;

/// A cycle, and the edge that closes it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cycle {
    /// Start of the edge.
    pub from: usize,
    /// Index among the edges of `from`.
    pub edge: usize,
    /// From the end of the edge to `from`.
    pub nodes: Vec<usize>,
}

/// `edges` lists where each node's edges end. Not recursive, because chains can be very long.
pub(super) fn find_cycles(edges: &[Vec<usize>]) -> Vec<Cycle> {
    #[derive(Clone, Copy, PartialEq)]
    enum VisitState {
        New,
        Open,
        Done,
    }
    let mut state = vec![VisitState::New; edges.len()];
    let mut out = Vec::new();
    for root in 0..edges.len() {
        if state[root] != VisitState::New {
            continue;
        }
        state[root] = VisitState::Open;
        let mut path = vec![(root, 0)];
        while let Some((node, next)) = path.last_mut() {
            let node = *node;
            let edge = *next;
            *next += 1;
            match edges[node].get(edge) {
                None => {
                    state[node] = VisitState::Done;
                    path.pop();
                }
                Some(to) if state[*to] == VisitState::New => {
                    state[*to] = VisitState::Open;
                    path.push((*to, 0));
                }
                Some(to) if state[*to] == VisitState::Open && out.len() < MAX_CYCLES => {
                    let open = path.iter().map(|(n, _)| *n);
                    out.push(Cycle {
                        from: node,
                        edge,
                        nodes: open.skip_while(|n| n != to).collect(),
                    });
                }
                Some(_) => {}
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::find_cycles;

    #[test]
    fn finds_cycles_and_their_nodes() {
        assert_eq!(find_cycles(&[vec![1, 2], vec![2], vec![]]), []);
        let found = find_cycles(&[vec![1], vec![2], vec![1, 2]]);
        let nodes: Vec<&[usize]> = found.iter().map(|c| c.nodes.as_slice()).collect();
        assert_eq!(nodes, [&[1, 2][..], &[2]]);
        assert_eq!((found[0].from, found[0].edge), (2, 0));
    }

    #[test]
    fn handles_very_long_chains() {
        let mut chain: Vec<Vec<usize>> = (1..=200_000).map(|n| vec![n]).collect();
        chain.push(vec![0]);
        assert_eq!(find_cycles(&chain).len(), 1);
    }
}
