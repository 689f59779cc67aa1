// MERGED Package inspectcmd implements wpd inspect, which prints the stored objects.

package verifycmd
