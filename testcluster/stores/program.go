package stores

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

const (
	// wantEnv says what becomes of tests whose server is missing.
	wantEnv = "WPD_TEST_STORES"
	// s3Env names the program that is the server of S3.
	s3Env = "WPD_TEST_S3"
)

// program is a server.
type program struct {
	name, version string
	module        string // Go package that makes it; empty: it is one of npm
	file          string // what is run, below its directory; empty: what PATH has of its name
	node          bool   // which node runs
	// command is how it is started: its arguments, and what it needs in its
	// environment. What it keeps on disk is below dir, which exists.
	command func(port, dir string) (args, env []string)
}

// programs are those that Install installs.
var programs = map[Kind]program{
	S3: {
		name: "versitygw", version: "v1.8.0", module: "github.com/versity/versitygw/cmd/versitygw", file: "versitygw",
		command: func(port, dir string) (args, env []string) {
			return []string{"--port", "127.0.0.1:" + port, "--keep-alive", "--quiet", "posix", dir},
				[]string{"ROOT_ACCESS_KEY=" + account, "ROOT_SECRET_KEY=" + secret}
		},
	},
	Azure: {
		name: "azurite", version: "3.37.0", file: "node_modules/azurite/dist/src/blob/main.js", node: true,
		command: func(port, _ string) (args, env []string) {
			return []string{
				"--blobHost", "127.0.0.1", "--blobPort", port, "--inMemoryPersistence",
				"--silent", "--disableTelemetry", "--skipApiVersionCheck",
			}, nil
		},
	},
	GCS: {
		name: "fake-gcs-server", version: "v1.56.1", module: "github.com/fsouza/fake-gcs-server", file: "fake-gcs-server",
		command: func(port, _ string) (args, env []string) {
			// A public host without a port is one with any: that of a proxy, too.
			return []string{
				"-host", "127.0.0.1", "-port", port, "-scheme", "http", "-backend", "memory",
				"-public-host", "127.0.0.1", "-external-url", "http://127.0.0.1:" + port, "-log-level", "error",
			}, nil
		},
	},
}

// minio is the other server of S3.
var minio = program{
	name: "minio",
	command: func(port, dir string) (args, env []string) {
		return []string{"server", "--quiet", "--address", "127.0.0.1:" + port, dir},
			[]string{"MINIO_ROOT_USER=" + account, "MINIO_ROOT_PASSWORD=" + secret, "MINIO_BROWSER=off"}
	},
}

// errSetting is wrapped by the error of an environment that makes no sense: no test
// is skipped for that.
var errSetting = errors.New("no such server")

// programOf is what runs for a kind.
func programOf(k Kind) (program, error) {
	p, ok := programs[k]
	if !ok {
		return p, fmt.Errorf("stores: no kind %q: want one of %v", k, Kinds)
	}
	if name := os.Getenv(s3Env); k == S3 && name != "" && name != p.name {
		if name != minio.name {
			return p, fmt.Errorf("%s=%s: %w: want %s or %s", s3Env, name, errSetting, p.name, minio.name)
		}
		return minio, nil
	}
	return p, nil
}

// find returns the program for a kind and its path. An error says why it must not run,
// or what is missing and how to get it. The quick tests use no installed server unless
// the environment asks for one, so that they are the same on every machine.
func find(k Kind) (program, string, error) {
	p, path, err := locate(k)
	if err == nil && !testenv.Full() && !Required() && os.Getenv(s3Env) == "" {
		err = fmt.Errorf("%s is an external server: runs with %s or %s=required", p.name, testenv.FullSetting, wantEnv)
	}
	return p, path, err
}

// locate is find without regard to the test level.
func locate(k Kind) (p program, path string, err error) {
	if p, err = programOf(k); err != nil {
		return p, "", err
	}
	if os.Getenv(wantEnv) == "off" {
		return p, "", errors.New(wantEnv + "=off")
	}
	if p.file == "" {
		if path, err = exec.LookPath(p.name); err != nil {
			err = fmt.Errorf("%s, the %s:// server of the tests by %s, is to be installed by you: %w", p.name, k, s3Env, err)
		}
		return p, path, err
	}
	root, err := Dir()
	if err != nil {
		return p, "", err
	}
	const get = "get it by go run github.com/wpd-io/wpd/testcluster/stores/install, or make test-stores"
	if _, err := os.Stat(p.path(root)); err != nil {
		return p, "", fmt.Errorf("%s %s, the %s:// server of the tests, is not installed (%w); %s", p.name, p.version, k, err, get)
	}
	if p.node {
		if _, err := exec.LookPath("node"); err != nil {
			return p, "", fmt.Errorf("%s, the %s:// server of the tests, needs Node.js: %w", p.name, k, err)
		}
	}
	return p, p.path(root), nil
}

// Required says whether the environment asks for the servers, as make test-stores and CI do.
func Required() bool { return os.Getenv(wantEnv) == "required" }

// fatal says whether a test is to fail, not to be skipped, for an error of find.
func fatal(err error) bool {
	return err != nil && (Required() || errors.Is(err, errSetting))
}

// dir is where a program is installed, path what is run of it.
func (p program) dir(root string) string { return filepath.Join(root, p.name+"-"+p.version) }
func (p program) path(root string) string {
	return filepath.Join(p.dir(root), filepath.FromSlash(p.file))
}
