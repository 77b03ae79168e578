//! A queue to a thread that handles its items in batches, as group commit does.

use std::io;
use std::sync::mpsc;

use tokio::sync::mpsc as tasks;

use crate::{simulation, task};

/// The way to a thread that handles what it is given in order, and together what has gathered while it was busy. Cheap to clone.
#[derive(Debug)]
pub struct Gathering<T>(To<T>);

#[derive(Debug)]
enum To<T> {
    Thread(mpsc::Sender<T>),
    /// A simulation has one thread.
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
    /// Starts the thread. It ends when nobody is left who could give it anything.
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

    /// Leaves something to the thread; false when that has ended.
    pub fn give(&self, thing: T) -> bool {
        match &self.0 {
            To::Thread(sender) => sender.send(thing).is_ok(),
            To::Task(sender) => sender.send(thing).is_ok(),
        }
    }
}
