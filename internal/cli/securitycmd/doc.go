// Package securitycmd implements the commands about credentials and keys: wpd token, wpd cert, wpd key and wpd context.
// wpd key is for the key store and its master keys. Package connect stores the contexts and uses them.
package securitycmd
