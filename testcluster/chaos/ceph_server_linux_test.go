package chaos

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

const (
	// cephUser is also the access key and the secret, as fakes3.Setenv gives them.
	cephUser   = "any"
	cephBucket = "wal"
	cephID     = "5d1f0c3e-7a42-4b6d-9c11-0e8f2a6b4d70"
	// cephStepMax bounds each step of the start. Ceph's programs wait for ever for a daemon that is missing.
	cephStepMax = 3 * time.Minute
)

// cephConfig takes the cluster's id, its directory, the monitor's address and the gateway's.
const cephConfig = `[global]
fsid = %[1]s
mon host = v2:%[3]s
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr1 = false
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
run dir = %[2]s
crash dir = %[2]s
admin socket =
log to stderr = false
log file = %[2]s/$name.log
mon cluster log file = %[2]s/cluster.log
mon data = %[2]s/mon
mon data avail crit = 0
osd data = %[2]s/osd
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 4
osd pool default pgp num = 4
osd crush chooseleaf type = 0
osd class update on start = false
rgw data = %[2]s/rgw
rgw frontends = beast endpoint=%[4]s
rgw thread pool size = 32
rgw bucket quota ttl = 1
`

// ceph is a Ceph on loopback, with one bucket: a monitor, an OSD in memory, and a gateway.
type ceph struct {
	t      *testing.T
	config string // path
	url    string // of the bucket
	client *s3.Client
}

// startCeph starts a Ceph that ends with the test, and puts its credentials into the environment.
func startCeph(t *testing.T) *ceph {
	if os.Getenv("WPD_TEST_CEPH") == "" {
		t.Skip("WPD_TEST_CEPH is not set: .ci/full stores installs Ceph and sets it")
	}
	fakes3.Setenv(t)
	port, err := devcluster.FreePorts(2)
	require.NoError(t, err)
	monitor := fmt.Sprint("127.0.0.1:", port)
	gateway := fmt.Sprint("127.0.0.1:", port+1)
	dir := t.TempDir()
	c := &ceph{t: t, config: filepath.Join(dir, "ceph.conf"), url: fakes3.URL(gateway, cephBucket)}
	require.NoError(t, os.WriteFile(c.config, fmt.Appendf(nil, cephConfig, cephID, dir, monitor, gateway), 0o600))
	for _, name := range []string{"mon", "osd", "rgw"} {
		require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}

	monitors := filepath.Join(dir, "monmap")
	c.run("monmaptool", "--create", "--fsid", cephID, "--addv", "a", "[v2:"+monitor+"]", monitors)
	c.run("ceph-mon", "-i", "a", "--mkfs", "--monmap", monitors)
	c.serve("ceph-mon", "-i", "a", "--public-addr", "v2:"+monitor)
	c.run("ceph", "osd", "create")
	c.run("ceph-osd", "-i", "0", "--mkfs")
	c.serve("ceph-osd", "-i", "0")
	c.run("radosgw-admin", "user", "create", "--uid", cephUser, "--display-name", cephUser, "--access-key", cephUser, "--secret", cephUser)
	c.serve("radosgw", "-n", "client.rgw")
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", gateway)
		return err == nil && conn.Close() == nil
	}, cephStepMax, 100*time.Millisecond, "the gateway does not listen")

	c.client = s3.New(s3.Options{
		Region: "us-east-1", BaseEndpoint: aws.String("http://" + gateway), UsePathStyle: true,
		Credentials: awscredentials.NewStaticCredentialsProvider(cephUser, cephUser, ""),
		HTTPClient:  &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	})
	_, err = c.client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String(cephBucket)})
	require.NoError(t, err)
	return c
}

func (c *ceph) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "CEPH_CONF="+c.config)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// run runs one of Ceph's programs to its end.
func (c *ceph) run(program string, args ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), cephStepMax)
	defer cancel()
	out, err := c.command(ctx, program, args...).CombinedOutput()
	require.NoError(c.t, err, "%s %v: %s", program, args, out)
}

// serve starts one of Ceph's daemons.
func (c *ceph) serve(program string, args ...string) {
	c.t.Helper()
	ctx, kill := context.WithCancel(context.Background())
	cmd := c.command(ctx, program, append(args, "--foreground")...)
	require.NoError(c.t, cmd.Start())
	c.t.Cleanup(func() {
		kill()
		_ = cmd.Wait() // it was killed
	})
}

func (c *ceph) setVersioning(status types.BucketVersioningStatus) {
	c.t.Helper()
	_, err := c.client.PutBucketVersioning(c.t.Context(), &s3.PutBucketVersioningInput{
		Bucket: aws.String(cephBucket), VersioningConfiguration: &types.VersioningConfiguration{Status: status},
	})
	require.NoError(c.t, err)
}

// setQuota limits the bucket's size, for example to "8M".
func (c *ceph) setQuota(size string) {
	c.t.Helper()
	c.run("radosgw-admin", "quota", "set", "--quota-scope", "bucket", "--bucket", cephBucket, "--max-size", size)
	c.run("radosgw-admin", "quota", "enable", "--quota-scope", "bucket", "--bucket", cephBucket)
}

// clearVerdict lets nodes start again after a failed check. The doctor tests the bucket first.
func (c *ceph) clearVerdict() {
	c.t.Helper()
	code, stdout, stderr := clitest.Run("doctor", "--bucket", c.url, "--quick", "--clear-verdict")
	require.Zero(c.t, code, "%s\n%s", stdout, stderr)
}
