// Package localdisk tells how much space is free on a local disk, takes advisory locks on open files and
// directories, compares paths, and notices when a directory in use is unmounted or replaced.
package localdisk

// MinFreeDefault is how many bytes a node keeps free in its data directory by default:
// several times what the metadata of a hundred thousand logs and their snapshots take.
const MinFreeDefault = 256 << 20

// ResumeShare keeps a node from flapping: it accepts writes again only when 1/ResumeShare more than its minimum is free.
const ResumeShare = 8
