package deploycheck

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// install renders a release named wpd, with an S3 server and the Secrets of docs/operations/kubernetes.md.
// It returns the release without pods, and the values for rendering it again.
func install(t *testing.T, assignments string) (*kube, string) {
	k := &kube{t: t, net: newNetwork(t), claims: map[string]string{}, pods: map[int]*container{}}
	s3 := loadCompose(t).Services["s3"].start(k.net, "s3", s3Image(), map[string]string{})
	awaitS3(t, s3)

	dir := t.TempDir()
	cert := func(line string) {
		must(t, exec.Command(*wpdBinary, append(strings.Fields("cert "+line), "--dir", dir)...))
	}
	cert("ca")
	cert("gossip")
	cert("node tls --host *.wpd-nodes" + domain + ",wpd" + domain)
	for i := range 5 {
		cert(fmt.Sprintf("node wpd-%d --host wpd-%[1]d.wpd-nodes%s,wpd%[2]s", i, domain))
	}
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	certs := map[string]string{"root.token": rand.Text()}
	for _, f := range files { // with ca.key, as if the user had taken the whole directory
		certs[f.Name()] = readFile(t, filepath.Join(dir, f.Name()))
	}
	k.secrets = map[string]map[string]string{"certs": certs, "bucket": {
		"AWS_ACCESS_KEY_ID": s3.env["ROOT_ACCESS_KEY"], "AWS_SECRET_ACCESS_KEY": s3.env["ROOT_SECRET_KEY"], "AWS_EC2_METADATA_DISABLED": "true",
	}}
	k.bucket = "s3://wpd?endpoint=http://" + s3.ip + ":9000&region=us-east-1&use_path_style=true"
	values := fmt.Sprintf(`
image: {repository: wpd, tag: test}
bucket: %s
envFrom: [{secretRef: {name: bucket}}]
`, k.bucket)
	k.release = render(t, "wpd", values, assignments)
	return k, values
}

// client returns a pod of an application, which dials addr and has only the authority and a token.
func (k *kube) client(addr string) *container {
	c := k.net.container("client", wpdImage(k.t), true, false)
	c.env["WPD_ADDR"] = addr
	if k.pods[0].env["WPD_TLS_CA"] != "" {
		require.NoError(k.t, os.WriteFile(c.files+"/ca.crt", []byte(k.secrets["certs"]["ca.crt"]), 0o644))
		c.env["WPD_TLS_CA"] = "/ca.crt"
		_, err := output(c.command("/wpd", "log", "list"))
		require.ErrorContains(k.t, err, "exit status 9", "a call without a token")
		c.env["WPD_TOKEN"] = k.pods[0].wpd("token create app --allow create,append,read:*")
	}
	return c
}

// scrape reads each pod's metrics as the ServiceMonitor says.
func (k *kube) scrape() {
	t, e := k.t, k.monitor.Spec.Endpoints[0]
	scheme, token, config := "http", "", new(tls.Config)
	if e.Scheme != nil {
		scheme = string(*e.Scheme)
		config.ServerName, config.RootCAs = *e.TLSConfig.ServerName, x509.NewCertPool()
		ca := e.TLSConfig.CA.Secret
		require.True(t, config.RootCAs.AppendCertsFromPEM([]byte(k.secret(ca.Name)[ca.Key])))
		_, err := get(k.url(scheme, k.pods[0], e.Port, e.Path), "", config, patience)
		require.ErrorContains(t, err, "401")
		k.secrets["metrics"] = map[string]string{"token": k.pods[0].wpd("token create prometheus --allow metrics")}
		token = strings.TrimSpace(k.secret(e.Authorization.Credentials.Name)[e.Authorization.Credentials.Key])
	}
	for _, pod := range k.pods {
		await(t, pod.name+" can be scraped", func() error {
			metrics, err := get(k.url(scheme, pod, e.Port, e.Path), token, config, patience)
			if err == nil {
				require.Contains(t, metrics, "\nwpd_wal_appended_entries_total ")
			}
			return err
		})
	}
}

// requireMoved proves that a pod is the same member as before, and that the cluster knows its new address.
func (k *kube) requireMoved(ordinal int, before member) {
	k.t.Helper()
	pod := k.pods[ordinal]
	now := members(pod)[pod.name]
	require.Equal(k.t, before.Identity, now.Identity)
	require.Equal(k.t, "["+pod.ip+"]:7072", now.Gossip)
	require.NotEqual(k.t, before.Gossip, now.Gossip)
	require.Contains(k.t, []string{"leader", "voter"}, now.Role)
	require.True(k.t, now.Lease)
	k.t.Logf("%s moved from %s to %s", pod.name, before.Gossip, now.Gossip)
}

// createBehindStaleDNS leaves the previous pod's address in DNS for as long as CoreDNS caches it.
// The other nodes cannot reach the new pod meanwhile, so it must stay alive and not be ready.
func (k *kube) createBehindStaleDNS(ordinal int) {
	pod, c := k.create(ordinal), k.podSpec().Containers[0]
	k.awaitLive(pod)
	for range 30 {
		require.Error(k.t, k.probe(pod, c.ReadinessProbe))
		time.Sleep(time.Second)
	}
	k.awaitLive(pod)
}

func TestRollingRestart(t *testing.T) {
	for name, assignments := range map[string]string{
		"plain":   "insecure=true,serviceMonitor.enabled=true",
		"secured": "tls.secret=certs,serviceMonitor.enabled=true,serviceMonitor.tokenSecret=metrics",
	} {
		t.Run(name, func(t *testing.T) {
			k, _ := install(t, assignments)

			// A pod that waits for the others must be neither restarted nor used.
			first := k.create(0)
			k.awaitLive(first)
			require.ErrorContains(t, k.probe(first, k.podSpec().Containers[0].ReadinessProbe), "503")
			k.reconcile()
			require.Contains(t, readFile(t, fmt.Sprintf("%s/proc/%d/status", first.root, first.cmd.Process.Pid)), "Uid:\t65532\t")
			require.ErrorContains(t, os.WriteFile(first.root+"/file", nil, 0o644), "read-only")
			require.NoFileExists(t, first.root+"/etc/wpd/tls/ca.key")
			require.NoFileExists(t, first.root+"/etc/wpd/keys/ca.key")

			k.scrape()
			load := startLoad(t, k.client("wpd"+domain+":7070"))
			before := members(first)
			require.Len(t, before, 3)
			for i, pod := range k.pods {
				require.Equal(t, zoneOf(i), before[pod.name].Zone)
				await(t, pod.name+" has a journal on its journal volume", func() error {
					if files, err := filepath.Glob(k.claims["journal-"+pod.name] + "/journal/*/*"); len(files) == 0 {
						return fmt.Errorf("no file (%v)", err)
					}
					return nil
				})
			}

			// The next pod stops as soon as the probe would pass: the majority must not depend on its initial delay.
			for i := 2; i >= 0; i-- {
				old := k.pods[i]
				old.stop(k.grace())
				delete(k.pods, i)
				load.awaitProgress(t) // on two nodes, of which one has only just become ready
				if i == 2 {
					k.createBehindStaleDNS(i)
				}
				k.reconcile()
				k.requireMoved(i, before[old.name])
			}
			load.awaitProgress(t)

			// All pods die at once, so that no address in the metadata is right.
			before = members(k.pods[0])
			for _, pod := range k.pods {
				pod.kill()
			}
			clear(k.pods)
			k.reconcile()
			for i, pod := range k.pods {
				k.requireMoved(i, before[pod.name])
			}
			load.finish(t)
		})
	}
}

// TestScale follows "Scale" and "Replace a volume" in docs/operations/kubernetes.md, with a certificate for each node.
func TestScale(t *testing.T) {
	const assignments = "tls.secret=certs,tls.perNode=true"
	k, values := install(t, assignments)
	k.reconcile()
	load := startLoad(t, k.client(fmt.Sprintf("wpd-0.%s,wpd-1.%[1]s,wpd-2.%[1]s", "wpd-nodes"+domain+":7070")))

	k.release = render(t, "wpd --is-upgrade", values, assignments, "replicas=5")
	k.reconcile()
	require.Len(t, members(k.pods[0]), 5)
	k.pods[0].wpd("cluster move journal wpd-4")
	k.pods[0].wpd("cluster move bucket wpd-3")
	load.awaitProgress(t)

	for i := 4; i >= 3; i-- {
		k.pods[0].wpd("cluster drain --timeout 2m " + k.pods[i].name)
		k.pods[0].wpd("cluster remove --yes " + k.pods[i].name)
		k.pods[0].wpd("cluster wait --timeout 2m")
		k.pods[i].awaitExit()
		delete(k.pods, i)
	}
	k.release = render(t, "wpd", values, assignments)
	before := members(k.pods[0])
	require.Len(t, before, 3)

	k.pods[1].stop(k.grace())
	delete(k.pods, 1)
	delete(k.claims, "data-wpd-1")
	delete(k.claims, "journal-wpd-1")
	k.reconcile()
	require.NotEqual(t, before["wpd-1"].Identity, members(k.pods[0])["wpd-1"].Identity)
	k.pods[2].stop(k.grace()) // the ready pod must have a vote by now
	load.finish(t)
}

func TestHTTPUnderTheNamesOfTheService(t *testing.T) {
	for name, stateless := range map[string]bool{"cluster": false, "stateless": true} {
		t.Run(name, func(t *testing.T) {
			k, _ := install(t, fmt.Sprint("insecure=true,config.http_api=true,config.http_cors_origin=https://app.test,stateless=", stateless))
			if stateless {
				k.route(k.create(0))
			} else {
				k.reconcile()
			}
			k.pods[0].wpd("log create a")
			status := func(host, origin, path string) int {
				r, err := http.NewRequest(http.MethodGet, k.url("http", k.pods[0], "http", path), nil)
				require.NoError(t, err)
				r.Host = host + ":7073"
				r.Header.Set("Origin", origin)
				resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
				require.NoError(t, err)
				require.NoError(t, resp.Body.Close())
				return resp.StatusCode
			}
			for _, path := range []string{"/v1/entries/a", "/ui/"} {
				for _, host := range []string{"wpd", "wpd.logs", "wpd.logs.svc", "wpd" + domain} {
					require.Equal(t, http.StatusOK, status(host, "", path), host+path)
				}
				require.Equal(t, http.StatusForbidden, status("other.test", "", path), path)
			}
			require.Equal(t, http.StatusOK, status("wpd", "https://app.test", "/v1/entries/a"), "the user's own origin")
		})
	}
}
