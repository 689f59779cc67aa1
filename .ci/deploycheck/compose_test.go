package deploycheck

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type composeFile struct{ Services map[string]composeService }

type composeService struct {
	Image       string
	Build       struct{ Context, Dockerfile string }
	Command     []string
	Environment map[string]string
	Healthcheck struct{ Test []string }
	ReadOnly    bool   `json:"read_only"`
	Grace       string `json:"stop_grace_period"`
	Volumes     []struct{ Source, Target string }
	Ports       []struct {
		HostIP    string `json:"host_ip"`
		Published string
	}
}

func loadCompose(t *testing.T) (f composeFile) {
	config := must(t, exec.Command("docker-compose", "--file", repository+"/deploy/compose.yaml", "config", "--format", "json"))
	require.NoError(t, json.Unmarshal([]byte(config), &f))
	return f
}

// start runs the service. A new volume belongs to the image's user, as /var/lib/wpd in the image does.
func (s composeService) start(n *network, name string, m image, volumes map[string]string) *container {
	c := n.container(name, m, s.ReadOnly, false)
	maps.Copy(c.env, s.Environment)
	for _, v := range s.Volumes {
		if volumes[v.Source] == "" {
			volumes[v.Source] = n.t.TempDir()
			var uid, gid int
			_, err := fmt.Sscanf(m.user, "%d:%d", &uid, &gid)
			require.NoError(n.t, err)
			require.NoError(n.t, os.Chown(volumes[v.Source], uid, gid))
		}
		c.mount(volumes[v.Source], v.Target, false)
	}
	names := map[string][]string{}
	maps.Copy(names, n.names)
	names[name] = []string{c.ip}
	n.publish(names)
	c.start(s.Command)
	return c
}

func awaitS3(t *testing.T, s3 *container) {
	await(t, "the S3 server listens", func() error {
		conn, err := net.DialTimeout("tcp", s3.ip+":9000", time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func TestComposeFile(t *testing.T) {
	services := loadCompose(t).Services
	published := map[string]bool{}
	for name, s := range services {
		for _, p := range s.Ports {
			require.Equal(t, "127.0.0.1", p.HostIP, name)
			require.NotContains(t, published, p.Published)
			published[p.Published] = true
		}
		if name != "s3" {
			require.FileExists(t, s.Build.Context+"/"+s.Build.Dockerfile)
		}
	}
	require.Contains(t, published, "7070", "the default of --addr")
	_, version, _ := strings.Cut(services["s3"].Image, ":")
	require.Contains(t, *s3Binary, "versitygw-"+version+"/", "the image must have the version that the tests run")
}

func TestComposeCluster(t *testing.T) {
	n, services, volumes := newNetwork(t), loadCompose(t).Services, map[string]string{}
	require.Len(t, services, 4)
	services["s3"].start(n, "s3", s3Image(), volumes) // depends_on waits only for the start
	nodes := map[string]*container{}
	up := func(names ...string) {
		for _, name := range names {
			nodes[name] = services[name].start(n, name, wpdImage(t), volumes)
		}
		for _, name := range names {
			check := services[name].Healthcheck.Test
			require.Equal(t, "CMD", check[0], "the image has no shell")
			await(t, name+" is healthy", func() error {
				require.True(t, nodes[name].running(), "%s has exited", name)
				out, err := output(nodes[name].command(check[1:]...))
				if err != nil {
					time.Sleep(time.Second) // each check starts a process
					return fmt.Errorf("%w%s", err, out)
				}
				return nil
			})
		}
	}
	up("n1", "n2", "n3")

	// The user's machine reaches a published port, but not the names that the nodes advertise.
	host := n.container("host", wpdImage(t), true, true)
	host.env["WPD_ADDR"] = nodes["n1"].ip + ":7070"
	load := startLoad(t, host)
	host.wpd("cluster move bucket n2")
	host.wpd("cluster move journal n3")
	load.awaitProgress(t)

	grace, err := time.ParseDuration(services["n2"].Grace)
	require.NoError(t, err)
	nodes["n2"].stop(grace)
	load.awaitProgress(t)
	up("n2")
	load.finish(t)
	require.Len(t, members(nodes["n2"]), 3)
}
