// Package localdisk has what a node needs of a local file system beyond package os: free space, advisory locks, the
// comparison of paths, the owner of new files, and a check that a directory in use is not unmounted or replaced.
package localdisk

// MinFreeDefault is how many bytes a node keeps free in its data directory by default:
// several times what the metadata of a hundred thousand logs and their snapshots take.
const MinFreeDefault = 256 << 20

// ResumeShare keeps a node from flapping: it accepts writes again only when 1/ResumeShare more than its minimum is free.
const ResumeShare = 8
