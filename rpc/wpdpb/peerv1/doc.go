// Package peerv1 is the generated code of wpd.peer.v1, the calls between the nodes of a cluster.
package peerv1
