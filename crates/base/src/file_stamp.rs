/// Tells whether a file has changed since it was read: another version of it has another stamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FileStamp {
    /// Time of the last modification, in nanoseconds since 1970.
    pub modified: i128,
    /// Size in bytes.
    pub size: u64,
    /// Inode number, which is another one if the file was replaced by a new one.
    pub inode: u64,
}
