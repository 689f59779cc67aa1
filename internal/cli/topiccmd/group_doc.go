// MERGED Package groupcmd implements wpd group, for Kafka's consumer groups.

package topiccmd
