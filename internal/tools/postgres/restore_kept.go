package postgres

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

const defaultPort = "5432"

var (
	// addressSettings say where a server listens.
	addressSettings = []string{"port", "listen_addresses", "unix_socket_directories"}
	// fileSettings name the files that decide who may log in. A relative path lies in the data directory.
	fileSettings = []string{
		"hba_file", "ident_file", "krb_server_keyfile",
		"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_crl_dir", "ssl_dh_params_file",
	}
)

// keptSettings returns the original's addresses, and its files outside the directory, that the restored server
// will use. A restore changes none of them: a successor needs the addresses, and a pg_hba.conf that lay unused
// in the data directory may admit more than the original did.
func (c *configuration) keptSettings(dir string) map[string]string {
	original := map[string]string{}
	if !c.debian && len(c.main) > 0 { // postgresql.conf came with the backup
		original["port"] = defaultPort
		maps.Copy(original, c.main)
	}
	maps.Copy(original, c.auto)

	kept := map[string]string{}
	for name, value := range original {
		path := strings.TrimPrefix(value, "FILE:") // as Kerberos names one
		outside := filepath.IsAbs(path) && !strings.HasPrefix(filepath.Clean(path), dir+string(filepath.Separator))
		isFile := slices.Contains(fileSettings, name) && outside
		isAddress := slices.Contains(addressSettings, name) && value != ""
		if isFile || isAddress {
			kept[name] = value
		}
	}
	return kept
}

func (cfg RestoreConfig) warnAboutKept(kept map[string]string) {
	for _, name := range fileSettings {
		if path := kept[name]; path != "" {
			cfg.Logger.Warn("the server will read a file of the original, outside the restored directory; check it, or name another in "+autoConf, "setting", name, "path", path)
		}
	}
	if port := kept["port"]; port != "" && cfg.Failover == nil {
		cfg.Logger.Warn("the copy has the port of the original's configuration; on the same machine, set another in "+autoConf, "port", port)
	}
}
