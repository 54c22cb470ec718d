package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// objectMeta is the metadata of a Kubernetes object.
type objectMeta struct {
	Name   string
	Labels map[string]string
}

// kubeObject has the fields of Kubernetes objects that the test reads. The tests in e2e/kubernetes validate all fields.
type kubeObject struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string
	Metadata   objectMeta
	Spec       struct {
		// Service
		ClusterIP                string `yaml:"clusterIP"`
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		Ports                    []struct {
			Name, Protocol string
			Port           int
		}
		Selector struct {
			App         string            // Service only
			MatchLabels map[string]string `yaml:"matchLabels"`
		}
		// StatefulSet
		ServiceName          string `yaml:"serviceName"`
		Replicas             int
		PodManagementPolicy  string `yaml:"podManagementPolicy"`
		Template             podTemplate
		VolumeClaimTemplates []struct {
			Metadata objectMeta
		} `yaml:"volumeClaimTemplates"`
		// CronJob
		JobTemplate struct {
			Spec struct{ Template podTemplate }
		} `yaml:"jobTemplate"`
	}
}

type podTemplate struct {
	Metadata objectMeta
	Spec     struct {
		SecurityContext struct {
			RunAsUser int `yaml:"runAsUser"`
			FSGroup   int `yaml:"fsGroup"`
		} `yaml:"securityContext"`
		TopologySpreadConstraints []struct {
			MaxSkew       int    `yaml:"maxSkew"`
			TopologyKey   string `yaml:"topologyKey"`
			LabelSelector struct {
				MatchLabels map[string]string `yaml:"matchLabels"`
			} `yaml:"labelSelector"`
		} `yaml:"topologySpreadConstraints"`
		InitContainers []container `yaml:"initContainers"`
		Containers     []container
	}
}

type container struct {
	Name, Image string
	Args        []string
	Env         []struct {
		Name, Value string
		ValueFrom   struct {
			SecretKeyRef struct{ Name, Key string } `yaml:"secretKeyRef"`
			FieldRef     struct {
				FieldPath string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
		} `yaml:"valueFrom"`
	}
	ReadinessProbe struct {
		HTTPGet struct {
			Path string
			Port int
		} `yaml:"httpGet"`
	} `yaml:"readinessProbe"`
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

// TestKubernetesManifest checks that the manifest has consistent objects, and that mosaik accepts its flags and
// environment variables.
func TestKubernetesManifest(t *testing.T) {
	t.Parallel()
	var manifests []byte
	for _, name := range []string{"nodes.yaml", "backup.yaml"} {
		text, err := os.ReadFile("../../deploy/kubernetes/" + name)
		if err != nil {
			t.Fatal(err)
		}
		manifests = fmt.Appendf(manifests, "---\n%s", text)
	}
	objects := make(map[string]*kubeObject)
	for in := yaml.NewDecoder(bytes.NewReader(manifests)); ; {
		o := new(kubeObject)
		if err := in.Decode(o); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		objects[o.APIVersion+" "+o.Kind+" "+o.Metadata.Name] = o
	}
	service, set := objects["v1 Service shop"], objects["apps/v1 StatefulSet shop"]
	api, job := objects["v1 Service shop-api"], objects["batch/v1 CronJob shop-backup"]
	if service == nil || set == nil || api == nil || job == nil {
		t.Fatalf("got objects %v, want two Services, a StatefulSet and a CronJob", objects)
	}
	steps := job.Spec.JobTemplate.Spec.Template.Spec.InitContainers
	fetch, verify := steps[1], steps[2]
	fetchWords := strings.Fields(fetch.Args[0])
	verifyCmd, _, _ := rootCommand().Find(verify.Args)
	pod := set.Spec.Template
	if len(pod.Spec.Containers) != 1 {
		t.Fatal("the pod must have exactly one container")
	}
	c := pod.Spec.Containers[0]
	var flags = make(map[string]string)
	cmd, rest, err := rootCommand().Find(c.Args)
	if err != nil || cmd.Name() != "node" {
		t.Fatalf("got command %v and error %v, want mosaik node", cmd, err)
	}
	if err := cmd.ParseFlags(rest); err != nil {
		t.Fatal(err)
	}
	if err := cmd.ValidateArgs(cmd.Flags().Args()); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"data", "http", "members"} {
		flags[name] = cmd.Flags().Lookup(name).Value.String()
	}
	known := []string{mosaik.ReachEnv, mosaik.PeersEnv, mosaik.SecretEnv, mosaik.ZoneEnv, "MOSAIK_WEB_TOKEN"}
	env := make(map[string]string)
	for _, v := range c.Env {
		env[v.Name] = v.Value + v.ValueFrom.FieldRef.FieldPath
		if !slices.Contains(known, v.Name) || (env[v.Name] == "") == (v.ValueFrom.SecretKeyRef.Key == "") {
			t.Errorf("invalid environment variable %+v", v)
		}
	}
	if _, err := transport.ParseReach(env[mosaik.ReachEnv]); err != nil {
		t.Error(err)
	}
	spread := pod.Spec.TopologySpreadConstraints[0]
	for condition, ok := range map[string]bool{
		"the service selects the pods":        service.Spec.Selector.App != "" && service.Spec.Selector.App == pod.Metadata.Labels["app"],
		"the StatefulSet selects the pods":    set.Spec.Selector.MatchLabels["app"] == pod.Metadata.Labels["app"],
		"the StatefulSet names the service":   set.Spec.ServiceName == service.Metadata.Name,
		"the service is the bootstrap peer":   env[mosaik.PeersEnv] == service.Metadata.Name,
		"the pods are spread evenly":          spread.MaxSkew == 1 && spread.LabelSelector.MatchLabels["app"] == pod.Metadata.Labels["app"],
		"the nodes know their zones":          env[mosaik.ZoneEnv] == "metadata.labels['"+spread.TopologyKey+"']",
		"the service is headless":             service.Spec.ClusterIP == "None" && service.Spec.PublishNotReadyAddresses,
		"--members equals the number of pods": flags["members"] == fmt.Sprint(set.Spec.Replicas) && set.Spec.PodManagementPolicy == "Parallel",
		"the readiness probe requests /ready": flags["http"] == fmt.Sprintf(":%d", c.ReadinessProbe.HTTPGet.Port) && c.ReadinessProbe.HTTPGet.Path == "/ready",
		"the data is on the volume":           len(c.VolumeMounts) == 1 && strings.HasPrefix(flags["data"], c.VolumeMounts[0].MountPath+"/") && c.VolumeMounts[0].Name == set.Spec.VolumeClaimTemplates[0].Metadata.Name,
		"the API service selects the pods":    api.Spec.Selector.App == pod.Metadata.Labels["app"] && flags["http"] == fmt.Sprintf(":%d", api.Spec.Ports[0].Port),
		"the job requests the API":            slices.Contains(fetchWords, "http://"+api.Metadata.Name+flags["http"]+"/api/backup"),
		"the job has the token of the nodes":  c.Env[len(c.Env)-1].Name == "MOSAIK_WEB_TOKEN" && fetch.Env[0].ValueFrom == c.Env[len(c.Env)-1].ValueFrom,
		"no argument has the token":           !strings.Contains(fetch.Args[0], "$(") && strings.Contains(fetch.Args[0], `$TOKEN" | curl -fsS -H @- `),
		"the backup is private":               slices.Equal(steps[0].Args, []string{"install", "-m", "600", "/dev/null", verify.Args[1]}),
		"the job verifies the backup":         verifyCmd.Name() == "verify" && slices.Contains(fetchWords, verify.Args[1]),
		"the process can write to the volume": pod.Spec.SecurityContext.FSGroup == pod.Spec.SecurityContext.RunAsUser,
	} {
		if !ok {
			t.Errorf("condition is false: %s", condition)
		}
	}
	for _, p := range service.Spec.Ports {
		if p.Port != transport.DefaultPort || p.Protocol != "TCP" && p.Protocol != "UDP" {
			t.Errorf("invalid port %+v", p)
		}
	}
}

// TestDeployPageCommandsParse checks that mosaik accepts the flags of every command line on the deployment pages.
func TestDeployPageCommandsParse(t *testing.T) {
	t.Parallel()
	var page []byte
	for _, name := range []string{"deploy.md", "network.md", "upgrading.md"} {
		text, err := os.ReadFile("../../docs/operate/" + name)
		if err != nil {
			t.Fatal(err)
		}
		page = append(page, text...)
	}
	lines := regexp.MustCompile("(?m)(?:^ *|\\$ |`|/)mosaik ([a-z][^`\n&|]*)").FindAllStringSubmatch(string(page), -1)
	if len(lines) < 8 {
		t.Fatalf("found only %d command lines", len(lines))
	}
	args := regexp.MustCompile(`args: \[(.*)\]`).FindSubmatch(page) // of the Deployment
	if err := checkCommand(strings.ReplaceAll(string(args[1]), ",", "")); err != nil {
		t.Errorf("%s: %v", args[0], err)
	}
	for _, l := range lines {
		cmd, rest, err := rootCommand().Find(strings.Fields(l[1]))
		if err == nil && cmd.HasParent() {
			if err = cmd.ParseFlags(rest); err == nil && !strings.HasPrefix(l[0], "`") {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
		}
		if err != nil || !cmd.HasParent() {
			t.Errorf("%q: %v", l[0], err)
		}
	}
}
