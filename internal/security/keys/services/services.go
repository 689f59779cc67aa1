// Package services registers the key services that a master key URL can name. Only cmd/wpd
// links it. A program that embeds a node imports the driver that it needs. AWS KMS is part of
// package keystore.
package services

import (
	_ "gocloud.dev/secrets/azurekeyvault" // azurekeyvault://
	_ "gocloud.dev/secrets/hashivault"    // hashivault://
)
