//! Work of the machine that can take seconds, such as the deletion of a range.

/// Runs long work. The caller can first move other tasks to another thread.
pub type LongWork = fn(&mut dyn FnMut());

/// Number of keys that are read or deleted in about a millisecond. Work on more keys is long.
const KEYS_OF_A_MILLISECOND: usize = 1000;

/// Does work, and uses `long_work` if it is long.
pub(super) fn work_if_long<T>(is_long: bool, long_work: LongWork, work: impl FnOnce() -> T) -> T {
    if !is_long {
        return work();
    }
    let mut work = Some(work);
    let mut result = None;
    long_work(&mut || result = work.take().map(|work| work()));
    result.expect("long work runs once")
}

/// Does work on this many keys, and uses `long_work` if they are many.
pub(super) fn work_on(keys: i64, long_work: LongWork, work: &mut dyn FnMut()) {
    if keys > KEYS_OF_A_MILLISECOND as i64 {
        long_work(work)
    } else {
        work()
    }
}
