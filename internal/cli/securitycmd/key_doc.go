// MERGED Package keycmd implements wpd key, for the key store and its master keys.

package securitycmd
