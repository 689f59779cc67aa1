package deploycheck

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

const (
	apiServer = "https://127.0.0.1:6443"
	podsPath  = "/api/v1/namespaces/" + namespace + "/pods"
)

// controlPlane is Kubernetes' API server with the controllers of Deployments. The tests act as
// the scheduler and the kubelets, and no container runs.
type controlPlane struct {
	t          *testing.T
	dir        string
	token      string
	kubeconfig string
}

func newControlPlane(t *testing.T) *controlPlane {
	if !isolated() {
		t.Skip("this user may not create namespaces")
	}
	must(t, exec.Command("ip", "link", "set", "dev", "lo", "up"))
	c := &controlPlane{t: t, dir: t.TempDir(), token: rand.Text()}
	t.Setenv("KUBECACHEDIR", t.TempDir())
	c.kubeconfig = c.write("kubeconfig", fmt.Sprintf(`
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: %q, insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: %s}}]
`, apiServer, c.token))
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	c.write("accounts.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	c.write("tokens.csv", c.token+",admin,admin,system:masters\n")

	c.start("etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 " +
		"--listen-peer-urls http://127.0.0.1:2380 --initial-advertise-peer-urls http://127.0.0.1:2380 --initial-cluster default=http://127.0.0.1:2380")
	c.start("kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 " +
		"--endpoint-reconciler-type none --service-cluster-ip-range 10.98.0.0/24 --cert-dir certs --token-auth-file tokens.csv " +
		"--service-account-issuer https://kubernetes.test --service-account-key-file accounts.key --service-account-signing-key-file accounts.key")
	await(t, "the API server is ready", func() error { return c.call("GET", "/readyz", "", nil) })
	c.start("kube-controller-manager --kubeconfig kubeconfig --controllers deployment,replicaset --leader-elect=false --secure-port 0")
	require.NoError(t, c.call("POST", "/api/v1/namespaces", fmt.Sprintf(`{"metadata": {"name": %q}}`, namespace), nil))
	return c
}

func (c *controlPlane) write(name, content string) string {
	path := filepath.Join(c.dir, name)
	require.NoError(c.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// start runs a program until the test ends.
func (c *controlPlane) start(line string) {
	args := strings.Fields(line)
	var log strings.Builder
	cmd := exec.CommandContext(c.t.Context(), args[0], args[1:]...)
	cmd.Dir = c.dir
	cmd.Stderr = &log
	require.NoError(c.t, cmd.Start())
	c.t.Cleanup(func() {
		err := cmd.Wait()
		if c.t.Failed() {
			c.t.Logf("%s: %v\n%s", args[0], err, log.String()[max(0, log.Len()-4000):])
		}
	})
}

// call sends JSON to the API server, and decodes the answer unless into is nil.
func (c *controlPlane) call(method, path, body string, into any) error {
	r, err := http.NewRequestWithContext(c.t.Context(), method, apiServer+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+c.token)
	r.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	case into == nil:
		return nil
	}
	return json.Unmarshal(answer, into)
}

// apply installs or upgrades the release.
func (c *controlPlane) apply(values string, assignments ...string) error {
	_, err := output(helm("upgrade --install wpd --kubeconfig "+c.kubeconfig, values, append([]string{required}, assignments...)...))
	return err
}

func (c *controlPlane) pods() []corev1.Pod {
	var list corev1.PodList
	require.NoError(c.t, c.call("GET", podsPath, "", &list))
	return list.Items
}

// runNextPod waits for a new pod, binds it to a machine, and reports it as ready.
func (c *controlPlane) runNextPod(machine string) (pod corev1.Pod) {
	c.t.Helper()
	await(c.t, "there is a new pod", func() error {
		for _, pod = range c.pods() {
			if pod.Spec.NodeName == "" {
				return nil
			}
		}
		return errors.New("all pods have machines")
	})
	path := podsPath + "/" + pod.Name
	require.NoError(c.t, c.call("POST", path+"/binding", fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": %q}}`, pod.Name, machine), nil))
	require.NoError(c.t, c.call("PATCH", path+"/status", `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`, nil))
	return pod
}

// No kubelet confirms a deletion here, so a deleted pod stays in Terminating as on a dead machine.
func TestStatelessUpgradeBesideADeadMachine(t *testing.T) {
	c := newControlPlane(t)
	require.NoError(t, c.apply(statelessValues))
	dead := c.runNextPod("dead")
	require.NoError(t, c.call("DELETE", podsPath+"/"+dead.Name, "", nil))
	healthy := c.runNextPod("healthy")

	require.NoError(t, c.apply(statelessValues, "image.tag=next"))
	next := c.runNextPod("healthy")
	require.Equal(t, "wpd:next", next.Spec.Containers[0].Image)
	terminating := map[string]bool{}
	for _, pod := range c.pods() {
		terminating[pod.Name] = pod.DeletionTimestamp != nil
	}
	require.Equal(t, map[string]bool{dead.Name: true, healthy.Name: true, next.Name: false}, terminating)
}

func TestUpgradeKeepsNodesThatAreNotRemoved(t *testing.T) {
	const values = "tls: {secret: certs}"
	c := newControlPlane(t)
	setReady := func(count int) {
		status := fmt.Sprintf(`{"status": {"replicas": 5, "readyReplicas": %d}}`, count)
		require.NoError(t, c.call("PATCH", "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/wpd/status", status, nil))
	}
	require.NoError(t, c.apply(values, "replicas=5"))
	setReady(5)
	require.NoError(t, c.apply(values, "replicas=5,image.tag=next"))
	require.ErrorContains(t, c.apply(values), "replicas is 3, but 5 nodes are ready")
	setReady(3)
	require.NoError(t, c.apply(values))
}
