// Package filebucket stores objects durably as files under one directory.
//
// It implements file:// buckets. gocloud's fileblob is not enough: two writers
// can both win its conditional create, and it never syncs.
//
//   - Create writes an unnamed file (O_TMPFILE, or else a file in a hidden
//     directory) and fsyncs it. It names the file with link(2), which fails if the
//     name exists, and fsyncs the directory. Exactly one create of a key wins,
//     across all processes. An object appears whole or not at all. A nil error
//     means that the file and its directory entry are on disk. On Linux, large
//     objects bypass the page cache if the file system allows it.
//   - An object that a caller has seen must survive a power loss. But another
//     process may have linked it and died before it synced the directory. So a
//     losing create, a read and a listing first fsync the directory, unless this
//     process knows that it is synced (see [Bucket.ReadRange]).
//   - Listings are in byte order of the keys. They contain only objects, never
//     temporary files.
//
// # Keys and files
//
// The key a/b/c is the file a/b/c under the bucket's directory. There is no
// escaping, and [CheckKey] refuses keys that a file system may not hold. A key
// must not be a path prefix of another key. The top-level names ".wpd-*" and
// "lost+found" are reserved.
//
// Subdirectories are created on demand and never removed. Do not remove, replace
// or unmount one while a process has the bucket open: objects created in it are
// not durable until that process notices.
//
// # Failures
//
// While the bucket's path does not lead to the directory that was opened, every
// operation fails with an error that wraps syscall.ESTALE, and never
// fs.ErrNotExist. That happens if the directory is unmounted, mounted over, moved
// or replaced. The bucket works again once the directory is back. On Linux, all
// calls are relative to the open directory, so that none can reach another one.
//
// A failed fsync of a file affects only that file, which has no name yet. The
// next attempt writes a new one.
//
// A failed fsync of a directory poisons the directory until the bucket is closed,
// because the kernel may report a second fsync as successful without writing the
// lost data. Every later create, delete, listing and first read in it fails with
// an error that wraps [ErrPoisoned].
//
// System calls cannot be cancelled. The context is checked before each step, but
// a hung disk blocks the caller.
//
// # Testing
//
// [OpenFS] runs the same code on any [FS], for example blobtest.CrashFS.
package filebucket
