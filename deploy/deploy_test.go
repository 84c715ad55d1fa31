package deploy

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"carillon/cluster/wire"
	"carillon/internal/testtool"
)

// Kubernetes' own types decode the manifests, and reject unknown keys.
func TestKubernetesManifests(t *testing.T) {
	testtool.Long(t) // It builds Kubernetes' types.

	run := func(files ...string) (string, error) {
		cmd := testtool.Command(t, "go", append([]string{"run", "./k8s"}, files...)...)
		cmd.Dir = "../test/tools"
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	// Without files, the program fails only if it cannot be built.
	if out, err := run(); err != nil {
		testtool.SkipWithout(t, "Kubernetes' types", out)
	}

	var files []string
	for _, name := range []string{"coordinators.yaml", "nodes.yaml"} {
		path, err := filepath.Abs(filepath.Join("kubernetes", name))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, path)
	}

	out, err := run(files...)
	if err != nil {
		t.Fatalf("the manifests are invalid: %v\n%s", err, out)
	}

	for _, want := range []string{
		"StatefulSet carillon", "Deployment carillon-node", "Service carillon", "NetworkPolicy carillon-node", "7400 7401", "7402",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the manifests have no %s:\n%s", want, out)
		}
	}

	misspelled := strings.Replace(readFile(t, files[1]), "preStop:", "preStopp:", 1)
	wrong := filepath.Join(t.TempDir(), "wrong.yaml")
	if err := os.WriteFile(wrong, []byte(misspelled), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := run(wrong); err == nil || !strings.Contains(out, "preStopp") {
		t.Errorf("an unknown key is accepted: %v\n%s", err, out)
	}
}

func TestShellScripts(t *testing.T) {
	var sky struct{ Setup, Run string }
	if err := yaml.Unmarshal([]byte(readFile(t, "skypilot/carillon.yaml")), &sky); err != nil {
		t.Fatal(err)
	}

	for _, script := range []string{readFile(t, "slurm/carillon.sbatch"), sky.Setup, sky.Run} {
		cmd := testtool.Command(t, "bash", "-n")
		cmd.Stdin = strings.NewReader(script)
		if out, err := cmd.CombinedOutput(); err != nil || script == "" {
			t.Errorf("%v\n%s\n%s", err, out, script)
		}
	}
}

// maxDevices is the number of ports that are open for the nodes of one machine.
const maxDevices = 16

// portList finds the ports in an image or a manifest.
var portList = regexp.MustCompile(`(?m)(?:EXPOSE|[pP]ort:) ([0-9 ]+)`)

// The image and the manifests open exactly the ports on which the program listens.
func TestOpenPorts(t *testing.T) {
	hub := fmt.Sprint(wire.HubPort)
	raft := fmt.Sprint(wire.RaftPort)
	first := fmt.Sprint(wire.NodePort)
	last := fmt.Sprint(wire.NodePort + maxDevices - 1)

	for name, want := range map[string][]string{
		"Containerfile":                {hub, raft, first, metricsPort},
		"kubernetes/coordinators.yaml": {hub, raft, metricsPort},
		"kubernetes/nodes.yaml":        {first, last},
	} {
		text := readFile(t, name)

		ports := map[string]bool{}
		for _, m := range portList.FindAllStringSubmatch(text, -1) {
			for port := range strings.FieldsSeq(m[1]) {
				ports[port] = true
			}
		}

		if got := slices.Sorted(maps.Keys(ports)); !slices.Equal(got, want) {
			t.Errorf("%s opens %v, the program listens on %v", name, got, want)
		}
	}
}

// tokenCommand finds the commands that create a join token.
var tokenCommand = regexp.MustCompile(`carillon cluster ca token [^|>]*`)

// A deployment starts machines for as long as it exists, so its join token must not expire.
func TestTokensLastAsLongAsTheDeployment(t *testing.T) {
	for _, name := range []string{"kubernetes", "terraform/aws", "terraform/gcp"} {
		text := readFile(t, filepath.Join(name, "README.md"))

		commands := tokenCommand.FindAllString(text, -1)
		if len(commands) == 0 {
			t.Errorf("%s creates no token", name)
		}
		for _, c := range commands {
			if !strings.Contains(c, "--ttl never") {
				t.Errorf("%s: %s: want a --ttl never token", name, c)
			}
		}
	}
}
