//! The etcd v3 API.

mod convert;
mod gateway;
mod grpc;
