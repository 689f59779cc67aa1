package wpd

import (
	"github.com/wpd-io/wpd/internal/contract/importing"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
)

// Imports are for this module's commands, so they are no method of Client.
func init() {
	importing.ServiceOf = func(client any) (importing.Service, error) {
		provider, err := serviceAs[importing.Provider](client.(*Client))
		if err != nil {
			return nil, err
		}
		return provider.Imports(), nil
	}
	largevalue.SpansOf = func(client any) (largevalue.Spans, error) { return serviceAs[largevalue.Spans](client.(*Client)) }
}
