// Package faults breaks the connections and ends the nodes of a local cluster, for the checks of clients in other languages.
package faults
