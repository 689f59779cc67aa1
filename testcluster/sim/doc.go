// Package sim lives through bad weather by chance: whole clusters, real nodes all
// of them, in a bubble whose minutes take no longer than the work in them, and
// everything going wrong at once.
//
// A seed decides what goes wrong, when, to whom, and for how long ([Run]): nodes are
// killed, paused, stopped, removed, lose their disks, or what they had not synced; the
// network is cut in every shape, or late, lossy and out of order; the store refuses,
// throttles, hangs, loses its answers, and stores what was long given up; disks fill
// up, clocks jump, and leadership is handed to who is slow.
// Meanwhile clients write, read, trim, fence each other, make
// logs and delete them. Then everything is mended, the cluster has to go on, and all
// that it has promised is held against what it has: see package testcluster.
//
// A fault counts only if it had an effect, which it has to prove.
//
// The seed decides no schedule of goroutines, and not by how much pauses between two
// attempts vary: those of nodes at the store, of clients and of their Writers. Nor
// does it draw the identities of nodes and requests. So a seed that has failed once may
// pass the next time; its test says how often it fails.
package sim
