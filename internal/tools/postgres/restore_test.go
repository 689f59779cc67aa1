package postgres

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNearestXID(t *testing.T) {
	const epoch = XID(1) << 32
	require.Equal(t, XID(700), XID(730).nearest(700))
	require.Equal(t, 2*epoch+800, (2*epoch + 730).nearest(800))
	require.Equal(t, epoch+3, (epoch - 5).nearest(3), "the IDs wrapped around after the checkpoint")
	require.Equal(t, epoch-5, (epoch + 3).nearest(1<<32-5), "the transaction began before they did")
}

func TestKeptSettings(t *testing.T) {
	c := configuration{
		main: map[string]string{"hba_file": "/data2/pg_hba.conf", "ident_file": "/data/pg_ident.conf", "ssl_key_file": "server.key", "listen_addresses": ""},
		auto: map[string]string{"work_mem": "8MB"},
	}
	require.Equal(t, map[string]string{"hba_file": "/data2/pg_hba.conf", "port": "5432"}, c.keptSettings("/data"))
	c.debian = true
	require.Empty(t, c.keptSettings("/data"), "the cluster's own settings")
	c.auto["port"] = "5440"
	require.Equal(t, map[string]string{"port": "5440"}, c.keptSettings("/data"), "the backup overrides the cluster's port")
}
