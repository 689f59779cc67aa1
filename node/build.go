package node

import (
	"errors"

	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/release"
)

// validateBuild refuses a configuration that needs what a build tag has left out.
// validateEncryption does so for the key store and the master key.
func (c *Config) validateBuild() error {
	if !kafkaLinked && c.Kafka.on() {
		return release.NoKafka.Refuse("the Kafka listener")
	}
	if !httpLinked && (c.HTTPListen != "" || c.HTTPAPI.Enabled) {
		return release.NoHTTP.Refuse("the HTTP listener")
	}
	// openStore would refuse the URL too, but only after the audit log was created.
	if err := drivers.CheckURL(c.Bucket); c.Store == nil && errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}
