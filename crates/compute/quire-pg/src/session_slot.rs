//! A slot for a connection's session, which a statement takes to the statement threads and puts back.

use std::ops::{Deref, DerefMut};

use quire_sql::{CancelHandle, Session};

const AWAY: &str = "a connection waits for the statement that has its session, or ends";

/// Holds a connection's session. Code that takes the session must put it back before the connection does anything else.
pub(crate) struct SessionSlot(Option<Box<Session>>, CancelHandle);

impl SessionSlot {
    pub(crate) fn new(session: Session) -> SessionSlot {
        let cancel = session.cancel_handle();
        SessionSlot(Some(Box::new(session)), cancel)
    }

    pub(crate) fn take(&mut self) -> Box<Session> {
        self.0.take().expect(AWAY)
    }

    pub(crate) fn put_back(&mut self, session: Box<Session>) {
        self.0 = Some(session);
    }

    /// Closes the session. If a running statement has taken the session, cancels the statement instead, and the session ends with it.
    pub(crate) fn close(&mut self) {
        match &mut self.0 {
            Some(session) => session.close(),
            None => self.1.cancel(),
        }
    }
}

impl Deref for SessionSlot {
    type Target = Session;

    fn deref(&self) -> &Session {
        self.0.as_deref().expect(AWAY)
    }
}

impl DerefMut for SessionSlot {
    fn deref_mut(&mut self) -> &mut Session {
        self.0.as_deref_mut().expect(AWAY)
    }
}
