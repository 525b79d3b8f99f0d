//! Free ports for processes that need a fixed port.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// Range of these ports. It is below the range that the kernel uses for outgoing connections, so a
/// port stays free while its process is stopped.
const PORTS: std::ops::Range<u16> = 16_000..32_000;

/// Returns an unused port. No other process gets it by chance later.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let spread = u16::try_from(std::process::id() % 199).expect("a small number") * 80;
    loop {
        let number =
            NEXT.fetch_add(1, Ordering::Relaxed).wrapping_add(spread) % (PORTS.end - PORTS.start);
        let port = PORTS.start + number;
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
}
