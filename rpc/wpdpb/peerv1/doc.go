// Package peerv1 is the generated code of wpd.peer.v1, the calls between the nodes of a cluster.
// This package is not for applications, and stays importable only for compatibility.
package peerv1
