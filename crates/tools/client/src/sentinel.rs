//! Kafka's protocol writes a negative number, usually −1, for a value that is unknown or absent.

/// Returns the number, or `None` if it is negative.
pub(crate) fn non_negative<T: Default + PartialOrd>(number: T) -> Option<T> {
    if number >= T::default() { Some(number) } else { None }
}
