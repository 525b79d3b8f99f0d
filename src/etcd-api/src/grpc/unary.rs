//! A call with one request and one response. It is counted, and added to the audit log if there is
//! one.

use server::audit::{AuditedResponse, Entry};
use server::calls::{Call, MethodCalls};
use server::large_messages::LargeResponse;
use tonic::{Response, Status};

/// A call in progress. If it is dropped before its response, the client has cancelled it.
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
    pub(crate) fn respond<T: AuditedResponse>(
        self,
        result: Result<T, Status>,
    ) -> Result<Response<T>, Status> {
        self.entry.end_call(&result);
        let mut response = self.call.respond(result)?;
        LargeResponse::mark(&mut response)?;
        Ok(response)
    }
}
