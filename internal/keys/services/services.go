// Package services registers the key services that a master key URL can name. Only cmd/wpd
// imports it. A program that embeds a node imports the driver that it needs.
package services

import (
	_ "gocloud.dev/secrets/awskms"        // awskms://
	_ "gocloud.dev/secrets/azurekeyvault" // azurekeyvault://
	_ "gocloud.dev/secrets/gcpkms"        // gcpkms://
	_ "gocloud.dev/secrets/hashivault"    // hashivault://
)
