//! A call with one request and one answer. It is counted, and added to the audit log if there is
//! one.

use tonic::{Response, Status};

use crate::audit::{AuditedAnswer, Entry};
use crate::calls::{Call, MethodCalls};
use crate::large_messages::LargeAnswer;

/// A call in progress. If it is dropped before its answer, the client has cancelled it.
#[derive(Debug)]
pub(crate) struct Unary<'a> {
    call: Call<&'a MethodCalls>,
    entry: Entry,
}

impl<'a> Unary<'a> {
    pub(super) fn new(call: Call<&'a MethodCalls>, entry: Entry) -> Self {
        Self { call, entry }
    }

    /// Ends the call with `result`.
    pub(crate) fn answer<T: AuditedAnswer>(
        self,
        result: Result<T, Status>,
    ) -> Result<Response<T>, Status> {
        self.entry.end_call(&result);
        let mut response = self.call.answer(result)?;
        LargeAnswer::mark(&mut response);
        Ok(response)
    }
}
