//! A connection's session, which a statement takes to the threads where it runs, and puts back.

use std::ops::{Deref, DerefMut};

use quire_sql::{CancelHandle, Session};

const AWAY: &str = "a connection waits for the statement that has its session, or ends";

/// Whoever takes it puts it back before the connection does anything else.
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

    /// Ends it, unless it is with a statement that was told to end, and ends with that.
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
