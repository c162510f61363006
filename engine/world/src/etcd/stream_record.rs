//! A stream that records how it ended, to find out why a connection failed.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

#[derive(Clone, Debug, Default)]
pub(crate) struct StreamRecord {
    /// The first bytes received.
    pub(crate) first_bytes: Vec<u8>,
    /// Number of all bytes received.
    pub(crate) received: usize,
    /// The other side closed the stream.
    pub(crate) closed: bool,
    /// The TLS alert that the other side sent.
    pub(crate) alert: Option<rustls::AlertDescription>,
    /// The first read or write error.
    pub(crate) error: Option<String>,
}

/// Shared access to the record of a [`RecordingStream`].
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamRecorder(watch::Sender<StreamRecord>);

impl StreamRecorder {
    pub(crate) fn record(&self) -> StreamRecord {
        self.0.borrow().clone()
    }

    /// Waits for the first bytes. Returns false if the stream ends without any.
    pub(crate) async fn first_bytes(&self) -> bool {
        let mut changes = self.0.subscribe();
        let decided =
            changes.wait_for(|r| !r.first_bytes.is_empty() || r.closed || r.error.is_some());
        decided.await.is_ok_and(|r| !r.first_bytes.is_empty())
    }

    /// Waits until the stream has received this many bytes in all.
    pub(crate) async fn reaches(&self, received: usize) {
        let mut changes = self.0.subscribe();
        // The sender is `self`, so the channel stays open.
        let _ = changes.wait_for(|r| r.received >= received).await;
    }

    fn update(&self, change: impl FnOnce(&mut StreamRecord)) {
        self.0.send_modify(change);
    }

    fn record_error(&self, error: &io::Error) {
        let tls_error = error.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
        self.update(|record| {
            if let Some(rustls::Error::AlertReceived(alert)) = tls_error {
                record.alert.get_or_insert(*alert);
            }
            record.error.get_or_insert_with(|| error.to_string());
        });
    }
}

pub(crate) struct RecordingStream<S> {
    stream: S,
    recorder: StreamRecorder,
}

impl<S> RecordingStream<S> {
    pub(crate) fn new(stream: S) -> (Self, StreamRecorder) {
        let recorder = StreamRecorder::default();
        (Self { stream, recorder: recorder.clone() }, recorder)
    }
}

/// Number of first bytes to keep.
const FIRST_BYTES: usize = 16;

impl<S: AsyncRead + Unpin> AsyncRead for RecordingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        match &polled {
            Poll::Ready(Ok(())) => {
                let received = &buf.filled()[before..];
                let had_room = buf.remaining() > 0 || !received.is_empty();
                self.recorder.update(|record| {
                    record.closed |= received.is_empty() && had_room;
                    record.received = record.received.wrapping_add(received.len());
                    let missing = FIRST_BYTES.saturating_sub(record.first_bytes.len());
                    let kept = missing.min(received.len());
                    record.first_bytes.extend_from_slice(&received[..kept]);
                });
            }
            Poll::Ready(Err(error)) => self.recorder.record_error(error),
            Poll::Pending => {}
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RecordingStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, buf);
        if let Poll::Ready(Err(error)) = &polled {
            self.recorder.record_error(error);
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
