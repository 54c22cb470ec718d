package kubernetes

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	yamlutil "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

// decode decodes one YAML document as the API server does with strict field validation. Field names are case-sensitive,
// and unknown or duplicate fields are errors.
func decode(document []byte) (any, error) {
	data, err := yaml.YAMLToJSONStrict(document)
	if err != nil {
		return nil, err
	}
	var meta metav1.TypeMeta
	if err := json.UnmarshalCaseSensitivePreserveInts(data, &meta); err != nil {
		return nil, err
	}
	var object any
	switch kind := meta.APIVersion + " " + meta.Kind; kind {
	case "v1 Service":
		object = new(corev1.Service)
	case "apps/v1 StatefulSet":
		object = new(appsv1.StatefulSet)
	case "apps/v1 Deployment":
		object = new(appsv1.Deployment)
	case "policy/v1 PodDisruptionBudget":
		object = new(policyv1.PodDisruptionBudget)
	case "batch/v1 CronJob":
		object = new(batchv1.CronJob)
	default:
		return nil, fmt.Errorf("unknown kind %q", kind)
	}
	violations, err := json.UnmarshalStrict(data, object)
	return object, errors.Join(append(violations, err)...)
}

// readManifests decodes the objects of all files that "kubectl apply -f deploy/kubernetes" reads.
func readManifests(t *testing.T) (objects []any) {
	t.Helper()
	files, err := filepath.Glob("../../deploy/kubernetes/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for documents := yamlutil.NewYAMLReader(bufio.NewReader(bytes.NewReader(text))); ; {
			document, err := documents.Read()
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			object, err := decode(document)
			if err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			objects = append(objects, object)
		}
	}
	return objects
}

// find returns the first object of type T in the manifests.
func find[T any](t *testing.T) *T {
	t.Helper()
	for _, object := range readManifests(t) {
		if found, ok := object.(*T); ok {
			return found
		}
	}
	t.Fatalf("the manifests have no %T", *new(T))
	return nil
}

func TestDecodeRejectsMistakes(t *testing.T) {
	const job = "apiVersion: batch/v1\nkind: CronJob\n"
	for _, c := range []struct{ name, document, want string }{
		{"unknown field", job + "spec: {shedule: x}", `unknown field "spec.shedule"`},
		{"misplaced field", job + "spec: {activeDeadlineSeconds: 1}", `unknown field "spec.activeDeadlineSeconds"`},
		{"wrong case", job + "spec: {Schedule: x}", `unknown field "spec.Schedule"`},
		{"duplicate field", job + "spec: {schedule: x, schedule: z}", "already set"},
		{"wrong type", job + "spec: {startingDeadlineSeconds: 1h}", "cannot unmarshal string"},
		{"wrong version", "apiVersion: batch/v1beta1\nkind: CronJob", "unknown kind"},
	} {
		if _, err := decode([]byte(c.document)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got error %v, want %q", c.name, err, c.want)
		}
	}
}

// A pod serves until the service has stopped routing to it, and then still has the 30 s that a node needs to stop.
func TestPodsStopGracefully(t *testing.T) {
	pod := find[appsv1.StatefulSet](t).Spec.Template.Spec
	hooks := pod.Containers[0].Lifecycle
	if hooks == nil || hooks.PreStop == nil || hooks.PreStop.Sleep == nil || hooks.PreStop.Sleep.Seconds <= 0 {
		t.Fatal("the node has no preStop delay")
	}
	want := hooks.PreStop.Sleep.Seconds + 30
	if grace := pod.TerminationGracePeriodSeconds; grace == nil || *grace < want {
		t.Errorf("the grace period is shorter than %d s", want)
	}
}

func TestEvictionsKeepQuorum(t *testing.T) {
	set, budget := find[appsv1.StatefulSet](t).Spec, find[policyv1.PodDisruptionBudget](t).Spec
	if budget.Selector == nil || !maps.Equal(budget.Selector.MatchLabels, set.Template.Labels) {
		t.Errorf("the budget selects %v, want %v", budget.Selector, set.Template.Labels)
	}
	if budget.MaxUnavailable.String() != "1" {
		t.Errorf("maxUnavailable is %v, want 1", budget.MaxUnavailable)
	}
}

// Kubernetes rejects an update of these fields, so a change would make "kubectl apply" fail for existing clusters. A new
// name or namespace would create a second StatefulSet with empty volumes.
func TestStatefulSetKeepsImmutableFields(t *testing.T) {
	const released = `# v0.9
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  serviceName: shop
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: shop}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 4Gi}}}
`
	object, err := decode([]byte(released))
	if err != nil {
		t.Fatal(err)
	}
	immutable := func(s *appsv1.StatefulSet) string {
		text, err := yaml.Marshal(map[string]any{
			"name":                 s.Name,
			"namespace":            s.Namespace,
			"serviceName":          s.Spec.ServiceName,
			"podManagementPolicy":  s.Spec.PodManagementPolicy,
			"revisionHistoryLimit": s.Spec.RevisionHistoryLimit, // immutable in older versions of Kubernetes
			"selector":             s.Spec.Selector,
			"volumeClaimTemplates": s.Spec.VolumeClaimTemplates,
		})
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	if got, want := immutable(find[appsv1.StatefulSet](t)), immutable(object.(*appsv1.StatefulSet)); got != want {
		t.Errorf("the immutable fields are\n%s\nwant\n%s", got, want)
	}
}

// A log holds up to 1 GiB by default. The store's reserve and its Raft and write-ahead logs take most of a second GiB.
func TestVolumeHoldsDefaultLog(t *testing.T) {
	size := find[appsv1.StatefulSet](t).Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage()
	if want := resource.MustParse("2Gi"); size.Cmp(want) < 0 {
		t.Errorf("the volume has %v, want at least %v", size, &want)
	}
}

// Every container requests resources. Those that run mosaik work in a volume, because the pod's user has no access to
// the working directory of the image.
func TestContainers(t *testing.T) {
	nodes, backup := find[appsv1.StatefulSet](t).Spec.Template.Spec, find[batchv1.CronJob](t).Spec.JobTemplate.Spec.Template.Spec
	for _, c := range slices.Concat(nodes.Containers, backup.InitContainers, backup.Containers) {
		if c.Resources.Requests.Cpu().IsZero() || c.Resources.Requests.Memory().IsZero() {
			t.Errorf("container %s does not request CPU and memory", c.Name)
		}
		isWorkingDir := func(m corev1.VolumeMount) bool { return m.MountPath == c.WorkingDir && !m.ReadOnly }
		if c.Image == nodes.Containers[0].Image && !slices.ContainsFunc(c.VolumeMounts, isWorkingDir) {
			t.Errorf("the working directory of container %s is not a writable volume", c.Name)
		}
	}
}

// A backup that starts late and hangs ends before the next day's backup is due.
func TestBackupHasDeadlines(t *testing.T) {
	job := find[batchv1.CronJob](t).Spec
	starting, active := job.StartingDeadlineSeconds, job.JobTemplate.Spec.ActiveDeadlineSeconds
	if starting == nil || active == nil || *starting+*active >= 24*60*60 {
		t.Error("want a starting deadline and an active deadline that add up to less than a day")
	}
}

// The manual's Deployment can replace the StatefulSet, and keeps the key of a node when its container restarts.
func TestDeploymentInManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/deploy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, document, _ := bytes.Cut(page, []byte("```yaml"))
	document, _, _ = bytes.Cut(document, []byte("```"))
	object, err := decode(document)
	if err != nil {
		t.Fatal(err)
	}
	pod, setPod := object.(*appsv1.Deployment).Spec.Template, find[appsv1.StatefulSet](t).Spec.Template
	if !maps.Equal(pod.Labels, setPod.Labels) {
		t.Errorf("the pods have the labels %v, but the services select %v", pod.Labels, setPod.Labels)
	}
	c, volume := pod.Spec.Containers[0], pod.Spec.Volumes[0]
	for _, v := range c.Env {
		if !slices.ContainsFunc(setPod.Spec.Containers[0].Env, func(w corev1.EnvVar) bool { return v.String() == w.String() }) {
			t.Errorf("the StatefulSet does not have the variable %v", &v)
		}
	}
	if mount := c.VolumeMounts[0]; volume.EmptyDir == nil || mount.Name != volume.Name || !slices.Contains(c.Args, "--identity="+mount.MountPath+"/node.key") {
		t.Error("the key file is not in an emptyDir")
	}
}
