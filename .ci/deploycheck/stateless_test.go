package deploycheck

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const statelessValues = "{stateless: true, tls: {secret: certs}}"

func TestStatelessObjects(t *testing.T) {
	const assignments = "serviceMonitor.enabled=true,serviceMonitor.tokenSecret=metrics,kafka.enabled=true,kafka.external.domain=a.test"
	must(t, helm("lint --strict", statelessValues, required, assignments))
	r := render(t, "wpd", statelessValues, required, assignments, "replicas=1,config.allow_missing_keys=true")
	require.Zero(t, r.set)
	require.Zero(t, r.headless)
	require.Zero(t, r.budget, "it would block the drain of a machine")
	require.EqualValues(t, 1, *r.deployment.Spec.Replicas)
	require.Zero(t, r.deployment.Spec.Strategy.RollingUpdate.MaxSurge.IntValue(), "the superseded container would be restarted")
	require.Equal(t, true, r.settings(t)["allow_missing_keys"])

	pod, c := r.deployment.Spec.Template, r.podSpec().Containers[0]
	require.Nil(t, pod.Spec.Affinity, "a pod must not wait for the machine of the one that it replaces")
	require.Zero(t, c.ReadinessProbe.InitialDelaySeconds, "it would prolong each restart")
	require.Greater(t, r.grace(), 35*time.Second, "close_timeout, and 5 s for a hanging system call")
	for _, v := range pod.Spec.Volumes {
		require.Nil(t, v.PersistentVolumeClaim, v.Name)
	}

	require.Len(t, r.external, 1)
	for _, selector := range []map[string]string{r.deployment.Spec.Selector.MatchLabels, r.service.Spec.Selector, r.external[0].Spec.Selector} {
		require.True(t, selects(selector, pod.Labels), selector)
	}
	var served []corev1.ContainerPort
	for _, p := range append(r.service.Spec.Ports, r.external[0].Spec.Ports...) {
		served = append(served, corev1.ContainerPort{Name: p.TargetPort.StrVal, ContainerPort: p.Port})
	}
	require.ElementsMatch(t, served, c.Ports, "the pod has only ports for clients")
	require.Equal(t, "wpd-0.a.test", r.external[0].Annotations["external-dns.alpha.kubernetes.io/hostname"])

	require.True(t, selects(r.monitor.Spec.Selector.MatchLabels, r.service.Labels))
	require.False(t, selects(r.monitor.Spec.Selector.MatchLabels, r.external[0].Labels))
	require.Equal(t, "wpd", *r.monitor.Spec.Endpoints[0].RelabelConfigs[1].Replacement, "the label instance must outlive the pod")
}

func TestStatelessRefuses(t *testing.T) {
	for assignment, want := range map[string]string{
		"replicas=3":                                "replicas is 3; want 1 with stateless=true",
		"replicas=-1":                               "replicas is -1; want 1 with stateless=true",
		"tls.perNode=true":                          "tls.crt and tls.key",
		"bucket=file:///tmp/objects":                "lost with the pod",
		"encryption.keyStore=file:///tmp/keys":      "lost with the pod",
		"config.journal_buckets=/tmp/a":             "lost with the pod",
		"config.journal_buckets={gs://a,file:///b}": "lost with the pod",
		`config.journal_buckets=gs://a\,./b`:        "lost with the pod",
		"config.kafka_group_journal=true":           "needs config.journal_buckets",
		"config.journal_size=1GiB":                  "set config.journal_buckets",
		"persistence.journal.storageClass=fast":     "persistence.journal is set",
		"persistence.data.size=8Gi":                 "persistence.data is set",
		"config.voters=3":                           "config.voters is only for a cluster",
	} {
		_, err := output(helm("template wpd", statelessValues, required, assignment))
		require.ErrorContains(t, err, want, assignment)
	}
}

func resources(version string, kinds ...string) metav1.APIResourceList {
	list := metav1.APIResourceList{GroupVersion: version}
	for _, kind := range kinds {
		list.APIResources = append(list.APIResources, metav1.APIResource{Name: strings.ToLower(kind) + "s", Kind: kind, Namespaced: true})
	}
	return list
}

// serveConfigMap starts an API server that has only one object, or none. It returns the path of a kubeconfig.
func serveConfigMap(t *testing.T, config *corev1.ConfigMap) string {
	if isolated() {
		must(t, exec.Command("ip", "link", "set", "dev", "lo", "up"))
	}
	var groups metav1.APIGroupList
	answers := map[string]any{
		"/version": map[string]string{"major": "1", "minor": "35", "gitVersion": "v1.35.0"},
		"/api":     metav1.APIVersions{Versions: []string{"v1"}},
		"/api/v1":  resources("v1", "ConfigMap", "Service", "ServiceAccount"),
		"/apis":    &groups,
	}
	for group, kinds := range map[string][]string{"apps": {"StatefulSet", "Deployment"}, "policy": {"PodDisruptionBudget"}} {
		version := metav1.GroupVersionForDiscovery{GroupVersion: group + "/v1", Version: "v1"}
		groups.Groups = append(groups.Groups, metav1.APIGroup{Name: group, Versions: []metav1.GroupVersionForDiscovery{version}})
		answers["/apis/"+version.GroupVersion] = resources(version.GroupVersion, kinds...)
	}
	if config != nil {
		answers["/api/v1/namespaces/"+config.Namespace+"/configmaps/"+config.Name] = config
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		assert.NoError(t, json.NewEncoder(w).Encode(answer))
	}))
	t.Cleanup(server.Close)

	t.Setenv("KUBECACHEDIR", t.TempDir())
	path := filepath.Join(t.TempDir(), "kubeconfig")
	kubeconfig := fmt.Sprintf(`
current-context: test
contexts: [{name: test, context: {cluster: test}}]
clusters: [{name: test, cluster: {server: %q}}]
`, server.URL)
	require.NoError(t, os.WriteFile(path, []byte(kubeconfig), 0o600))
	return path
}

func TestUpgradeCannotChangeTheMode(t *testing.T) {
	const values = "tls: {secret: certs}"
	upgrade := func(kubeconfig string, stateless bool) error {
		command := "template wpd --is-upgrade --dry-run=server --disable-openapi-validation --kubeconfig " + kubeconfig
		_, err := output(helm(command, values, required, fmt.Sprint("stateless=", stateless)))
		return err
	}
	cluster := serveConfigMap(t, &render(t, "wpd", values, required).config)
	require.NoError(t, upgrade(cluster, false))
	require.ErrorContains(t, upgrade(cluster, true), "this release runs a cluster")

	stateless := serveConfigMap(t, &render(t, "wpd", statelessValues, required).config)
	require.NoError(t, upgrade(stateless, true))
	require.ErrorContains(t, upgrade(stateless, false), "this release runs a stateless node")

	require.NoError(t, upgrade(serveConfigMap(t, nil), true))
}

func TestStoppedStatelessNode(t *testing.T) {
	stopped := render(t, "wpd", statelessValues, required, "replicas=0,kafka.enabled=true,kafka.external.domain=a.test")
	require.Zero(t, *stopped.deployment.Spec.Replicas)
	require.Len(t, stopped.external, 1, "the load balancer must keep its address")

	upgrade := func(from *release, assignment string) *release {
		command := "wpd --is-upgrade --dry-run=server --disable-openapi-validation --kubeconfig " + serveConfigMap(t, &from.config)
		return render(t, command, statelessValues, required, assignment)
	}
	stillStopped := upgrade(stopped, "replicas=0")
	require.Equal(t, "true", upgrade(stillStopped, "replicas=1,requireExisting=true").config.Data["require_existing"])
	started := upgrade(stillStopped, "replicas=1")
	require.Empty(t, started.config.Data["require_existing"], "the first start finds an empty bucket")
	restarted := upgrade(upgrade(started, "replicas=0"), "replicas=1")
	require.Equal(t, "true", restarted.config.Data["require_existing"])
}

// serviceIP is the virtual address of a stateless node's Service.
const serviceIP = "10.99.0.250"

// route waits until a pod is ready, and then leads the Service's address to it.
func (k *kube) route(pod *container) {
	k.t.Helper()
	k.awaitLive(pod)
	k.awaitReady(pod)
	// The hardware address moves too, so that no client waits for its ARP cache to expire.
	k.net.ip("-n %s link set dev eth0 address 02:00:00:00:00:02", pod.netns)
	k.net.ip("-n %s address add %s/32 dev eth0", pod.netns, serviceIP)
	k.net.ip("neighbour flush dev bridge0")
	k.net.publish(map[string][]string{k.service.Name + domain: {serviceIP}})
}

// TestStatelessPodIsReplaced appends while the pod is replaced in three ways, each time by one with empty directories.
func TestStatelessPodIsReplaced(t *testing.T) {
	k, values := install(t, "insecure=true")
	delete(k.secrets["certs"], "gossip.key")
	assignments := "stateless=true,tls.secret=certs,kafka.enabled=true,kafka.external.domain=a.test," +
		"serviceMonitor.enabled=true,serviceMonitor.tokenSecret=metrics," +
		fmt.Sprintf("bucket=%s&prefix=main/,config.journal_buckets={%[1]s&prefix=a/,%[1]s&prefix=b/,%[1]s&prefix=c/}", k.bucket)
	k.release = render(t, "wpd", values, assignments)
	k.route(k.create(0))
	require.NotContains(t, readFile(t, k.pods[0].log), "has no effect")
	status := k.pods[0].wpd("status")
	require.Contains(t, status, "prefix=c/", "a journal bucket")
	require.Contains(t, status, "wpd"+domain+":9092")
	require.Contains(t, status, "wpd-0.a.test:9094")
	k.scrape()
	load := startLoad(t, k.client("wpd"+domain+":7070"))

	// In an upgrade, the old pod usually stops before the next has started.
	k.release = render(t, "wpd --is-upgrade", values, assignments)
	k.pods[0].stop(k.grace())
	k.route(k.create(0))
	load.awaitProgress(t)

	k.pods[0].kill()
	k.route(k.create(0))
	load.awaitProgress(t)

	// After an eviction or in an upgrade, the next pod can start while the old one still runs.
	old := k.pods[0]
	k.create(0)
	require.Equal(t, 10, old.awaitExit(), "the exit code of a superseded instance")
	k.route(k.pods[0])
	load.finish(t)
	require.Empty(t, k.claims)
}

// TestPodRefusesBucketOfOtherMode covers tools that apply the output of helm template, which cannot see the installed mode.
func TestPodRefusesBucketOfOtherMode(t *testing.T) {
	const spare = 9 // an ordinal that no running pod has
	for name, stateless := range map[string]bool{"cluster": false, "stateless": true} {
		t.Run(name, func(t *testing.T) {
			k, values := install(t, fmt.Sprint("insecure=true,stateless=", stateless))
			if stateless {
				k.route(k.create(0))
			} else {
				k.reconcile()
			}
			k.pods[0].wpd("log create before")

			k.release = render(t, "wpd --is-upgrade", values, fmt.Sprint("insecure=true,stateless=", !stateless))
			other := k.create(spare)
			require.NotZero(t, other.awaitExit())
			require.Contains(t, readFile(t, other.log), "wpd cluster convert")

			k.pods[0].wpd("log create after")
			require.Contains(t, k.pods[0].wpd("log list"), "before")
		})
	}
}
