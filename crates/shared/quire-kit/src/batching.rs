//! A queue to a thread that handles its items in batches, as group commit does.

use std::io;
use std::sync::mpsc;

use tokio::sync::mpsc as tasks;

use crate::{simulation, task};

/// The sending end of a queue whose worker thread handles items in order, batching those that arrive while it is busy. Cheap to clone.
#[derive(Debug)]
pub struct BatchQueue<T>(Worker<T>);

#[derive(Debug)]
enum Worker<T> {
    Thread(mpsc::Sender<T>),
    /// A batch queue's worker that is an async task instead of a thread, because a simulation has only one thread.
    Task(tasks::UnboundedSender<T>),
}

impl<T> Clone for BatchQueue<T> {
    fn clone(&self) -> Self {
        BatchQueue(match &self.0 {
            Worker::Thread(sender) => Worker::Thread(sender.clone()),
            Worker::Task(sender) => Worker::Task(sender.clone()),
        })
    }
}

impl<T: Send + 'static> BatchQueue<T> {
    /// Starts the worker thread, which ends when all senders are dropped.
    pub fn start(name: &'static str, mut handle: impl FnMut(Vec<T>) + Send + 'static) -> io::Result<BatchQueue<T>> {
        if simulation::is_on() {
            let (sender, mut given) = tasks::unbounded_channel();
            task::spawn(name, async move {
                while let Some(first) = given.recv().await {
                    simulation::work().await;
                    let mut all = vec![first];
                    while let Ok(next) = given.try_recv() {
                        all.push(next);
                    }
                    handle(all);
                }
            });
            return Ok(BatchQueue(Worker::Task(sender)));
        }
        let (sender, given) = mpsc::channel();
        std::thread::Builder::new().name(name.into()).spawn(move || {
            while let Ok(first) = given.recv() {
                let mut all = vec![first];
                all.extend(given.try_iter());
                handle(all);
            }
        })?;
        Ok(BatchQueue(Worker::Thread(sender)))
    }

    /// Queues an item for the worker thread. Returns false if the thread has ended.
    pub fn give(&self, thing: T) -> bool {
        match &self.0 {
            Worker::Thread(sender) => sender.send(thing).is_ok(),
            Worker::Task(sender) => sender.send(thing).is_ok(),
        }
    }
}
