//! A queue to a thread that handles its items in batches, as group commit does.

use std::io;
use std::sync::mpsc;

use tokio::sync::mpsc as tasks;

use crate::{simulation, task};

/// The sending end of a queue whose worker thread handles items in order, batching those that arrive while it is busy. Cheap to clone.
#[derive(Debug)]
pub struct Gathering<T>(To<T>);

#[derive(Debug)]
enum To<T> {
    Thread(mpsc::Sender<T>),
    /// The worker is a task, because a simulation has only one thread.
    Task(tasks::UnboundedSender<T>),
}

impl<T> Clone for Gathering<T> {
    fn clone(&self) -> Self {
        Gathering(match &self.0 {
            To::Thread(sender) => To::Thread(sender.clone()),
            To::Task(sender) => To::Task(sender.clone()),
        })
    }
}

impl<T: Send + 'static> Gathering<T> {
    /// Starts the worker thread, which ends when all senders are dropped.
    pub fn start(name: &'static str, mut handle: impl FnMut(Vec<T>) + Send + 'static) -> io::Result<Gathering<T>> {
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
            return Ok(Gathering(To::Task(sender)));
        }
        let (sender, given) = mpsc::channel();
        std::thread::Builder::new().name(name.into()).spawn(move || {
            while let Ok(first) = given.recv() {
                let mut all = vec![first];
                all.extend(given.try_iter());
                handle(all);
            }
        })?;
        Ok(Gathering(To::Thread(sender)))
    }

    /// Queues an item for the worker thread. Returns false if the thread has ended.
    pub fn give(&self, thing: T) -> bool {
        match &self.0 {
            To::Thread(sender) => sender.send(thing).is_ok(),
            To::Task(sender) => sender.send(thing).is_ok(),
        }
    }
}
