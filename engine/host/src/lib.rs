//! The shell scripts that run on hosts, and the parsers of their answers. Text in, text out: this
//! crate knows neither SSH nor async code.
//!
//! Scripts need `sh`, coreutils and, for services, systemd. Their functions are in the `.sh` files
//! beside the code that calls them. Data only gets into a script as words quoted by [`quote`].
//!
//! | module | does |
//! |---|---|
//! | `probe` | reads a host, and turns the answer into facts; one folder for each topic |
//! | `action` | the part of a script that carries out one action; one folder for each topic |
//! | `order` | the scripts around actions: they start them, keep receipts, and receive files |
//! | `precondition` | tries what later actions need, with those actions' own functions |
//! | `lock` | locks, and the journals and histories on a host |
//! | `inspect` | tests a running member |
//! | `disk` | sends a member's data |
//! | `etcdctl` | connects etcdctl to the host's member, for a runbook's own command |
//! | `link` | adds the functions that a script calls |
//! | `kept_functions` | leaves out those that an open shell has already |
//! | `frame`, `names`, `quote`, `text` | the format of answers, checks of paths and names, quoting, and escaping |

mod action;
mod disk;
mod etcdctl;
mod frame;
mod inspect;
mod kept_functions;
mod link;
mod lock;
mod names;
mod order;
mod precondition;
mod probe;
pub mod quote;
pub mod text;

pub use action::{POD_NOTES, PREPARE_POD};
pub use disk::{
    DatabasePart, Encoding, KnownData, Replay, check_database, list_files, replay, search_log,
    send_block, send_data, send_part, send_raft_snapshot, send_upload,
};
pub use frame::Frame;
pub use inspect::{PassedTests, are_passed_tests_outdated, member_tests, test_answers};
pub use kept_functions::KeptFunctions;
pub use lock::{LockCommand, lock};
pub use names::{BadValue, path_component};
pub use order::{
    FileUpload, ForwardOrder, OrderPart, OwnFiles, PartKey, RebootMode, SMALL_UPLOAD, UploadStep,
    check, detached, parts, reboot, receipt, uploaded_file, uploads,
};
pub use precondition::{check_preconditions, precondition_answers};
pub use probe::{
    ContainerQuery, KnownSystem, KnownTools, NamedFiles, ProbeAnswers, ProbedMember, is_leaderless,
    locate_container, parse_lock, probe,
};
#[cfg(test)]
mod tests;

use runbook_model::format::Format;
use runbook_model::host::MemberSpec;
use runbook_model::program::etcdctl::Login;

use crate::quote::{NulByte, word};

const PRELUDE: &str = include_str!("prelude.sh");

/// What every program needs to know.
#[derive(Clone, Debug)]
pub struct ProgramContext<'a> {
    /// The nonce of the program's frames.
    pub nonce: &'a str,
    /// Directory for locks and receipts on the host. None: the default.
    pub state_root: Option<&'a str>,
    /// The directories in which copies of the data are searched, separated by colons. None: everywhere.
    pub search_path: Option<&'a str>,
    /// The cluster whose lock and receipts are used; empty for none.
    pub cluster: &'a str,
    /// The host's name in the inventory.
    pub host: &'a str,
    /// The run, empty for none.
    pub run: &'a str,
    /// The data directory of the cluster's member on the host, empty for none.
    pub data_dir: &'a str,
    /// The name of that member's container, empty for none.
    pub container: &'a str,
    /// The host's member, of whichever cluster.
    pub member: Option<&'a MemberSpec>,
    /// For the commands of a probe that use `member.etcdctl`.
    pub etcd_login: Option<&'a Login>,
    /// Whether the program moves that member's data away while its cluster still lists it.
    pub empties_listed_member: bool,
    /// Whether the host is the control host.
    pub is_local: bool,
    /// What a program stores before it relies on the lock.
    pub journal: JournalRecords<'a>,
}

/// The records of a run's journal that a host still lacks.
#[derive(Clone, Copy, Debug, Default)]
pub struct JournalRecords<'a> {
    /// The number of this process among those of the run.
    pub turn: u32,
    /// Where the text belongs in the journal, in bytes.
    pub offset: usize,
    pub text: &'a str,
    /// The run's line in the host's history, or empty.
    pub summary: &'a str,
}

impl ProgramContext<'_> {
    /// The variables that every program starts with.
    fn assignments(&self) -> Result<String, NulByte> {
        Ok(format!(
            "N={}\nSTATE_ROOT={}\nCLUSTER={}\nHOST={}\nRUN={}\nFORMAT={}\n",
            self.nonce,
            word(self.state_root.unwrap_or(""))?,
            word(&path_component(self.cluster))?,
            word(&path_component(self.host))?,
            word(&path_component(self.run))?,
            Format::HOST_RECORDS.newest,
        ))
    }

    /// The variables of `member.sh`.
    fn member_variables(&self) -> Result<String, NulByte> {
        let data_dir = word(self.data_dir)?;
        let container = word(self.container)?;
        let is_local = if self.is_local { "1" } else { "" };
        Ok(format!(
            "DATA_DIR={data_dir}\nMEMBER_CONTAINER={container}\nRESOLVED=\nIS_LOCAL={is_local}\n"
        ))
    }

    /// The variables of `lock.sh`.
    fn lock_variables(&self) -> Result<String, NulByte> {
        let journal = self.journal;
        Ok(format!(
            "TURN={}\nOFFSET={}\nRECORDS={}\nSUMMARY={}\n",
            journal.turn,
            journal.offset,
            word(journal.text)?,
            word(journal.summary)?
        ))
    }
}

/// Adds the prelude and these libraries to a program, and wraps it in a function. A shell runs a
/// program while it reads it; wrapped, it runs completely, or not at all if the connection breaks
/// while it is sent.
fn wrap_program(libraries: &[&'static str], body: &str) -> String {
    let body = link::link(&[&[PRELUDE], libraries].concat(), body);
    format!("main() {{\n{body}\n}}\nmain\n")
}
