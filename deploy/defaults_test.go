package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"carillon/backend/xlaplugin"
	"carillon/internal/testtool"
)

// This file checks what makes a deployment work at the first try, and keeps its bill small.

// metricsPort is where the deployments serve Prometheus metrics.
const metricsPort = "9464"

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestSettingsThatMustStay(t *testing.T) {
	driver := fmt.Sprint("driver ", xlaplugin.MinCUDADriver)
	for _, tt := range []struct{ file, pattern, why string }{
		{"Containerfile", `^ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64 `, "GKE has the driver there"},
		{"kubernetes/coordinators.yaml", `- --metrics=:` + metricsPort + `$`, "metrics are on"},
		{"kubernetes/coordinators.yaml", `prometheus.io/port: "` + metricsPort + `"`, "Prometheus finds the metrics"},
		{"kubernetes/nodes.yaml", `- --max-failing=`, "a failing node must not look healthy"},
		{"kubernetes/nodes.yaml", `maxSurge: 0\b`, "an update rents no additional GPU"},
		{"kubernetes/coordinators.yaml", `livenessProbe:.*\s+httpGet: {path: /healthz, port: metrics}`, "a frozen process accepts TCP"},
		{"kubernetes/coordinators.yaml", `readinessProbe:.*\s+httpGet: {path: /readyz, port: metrics}`, "a rollout keeps the quorum"},
		{"kubernetes/coordinators.yaml", `publishNotReadyAddresses: true`, "no pod is ready before it has found the others"},
		{"kubernetes/coordinators.yaml", `podManagementPolicy: Parallel`, "the first pod is not ready without the others"},
		{"slurm/carillon.sbatch", `^#SBATCH --no-kill$`, "a lost machine must not end the allocation"},
		{"slurm/carillon.sbatch", `^#SBATCH --cpus-per-task=([2-9]|\d\d)`, "the default is one core"},
		{"slurm/carillon.sbatch", `^#SBATCH --mem=\d+G$`, "the default is often the memory of one core"},
		{"skypilot/carillon.yaml", `^  infra: aws/\S+`, "the machines must be in the bucket's region"},
		{"README.md", driver, "the plugin needs it"},
	} {
		if !regexp.MustCompile("(?m)" + tt.pattern).MatchString(readFile(t, tt.file)) {
			t.Errorf("%s has no %s: %s", tt.file, tt.pattern, tt.why)
		}
	}
}

func TestPodsShareAZoneAndAKindOfGPU(t *testing.T) {
	var deployment struct {
		Spec struct {
			Template struct {
				Metadata struct{ Labels struct{ App string } }
				Spec     struct {
					Affinity struct {
						Pods struct {
							Required []struct {
								Key      string `yaml:"topologyKey"`
								Selector struct {
									Labels struct{ App string } `yaml:"matchLabels"`
								} `yaml:"labelSelector"`
							} `yaml:"requiredDuringSchedulingIgnoredDuringExecution"`
						} `yaml:"podAffinity"`
					}
				}
			}
		}
	}

	documents := strings.Split(readFile(t, "kubernetes/nodes.yaml"), "\n---\n")
	if err := yaml.Unmarshal([]byte(documents[len(documents)-1]), &deployment); err != nil {
		t.Fatal(err)
	}

	pod := deployment.Spec.Template
	var shared []string
	for _, term := range pod.Spec.Affinity.Pods.Required {
		if term.Selector.Labels.App == pod.Metadata.Labels.App {
			shared = append(shared, term.Key)
		}
	}

	if want := []string{"topology.kubernetes.io/zone", "node.kubernetes.io/instance-type"}; !slices.Equal(shared, want) {
		t.Errorf("the pods share %q, want %q", shared, want)
	}
}

// runWithStubs runs a script with a new home directory, which holds the stub programs and comes first in PATH. $ROOT
// names the same directory.
func runWithStubs(t *testing.T, script string, stubs map[string]string, env ...string) (home, output string, err error) {
	t.Helper()
	home = t.TempDir()
	for name, text := range stubs {
		if err := os.WriteFile(filepath.Join(home, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	cmd := testtool.Command(t, "bash", "-c", script, "script", "recipe.yaml")
	cmd.Dir = home
	cmd.Env = append([]string{"HOME=" + home, "ROOT=" + home, "PATH=" + home + ":" + os.Getenv("PATH")}, env...)
	out, err := cmd.CombinedOutput()
	return home, string(out), err
}

// srun gets the job's cores, and two jobs on one machine get different ports.
func TestSlurmPassesOnCoresAndPorts(t *testing.T) {
	stubs := map[string]string{"carillon": `echo "$SRUN_CPUS_PER_TASK cores: $*"`}
	want := regexp.MustCompile(`(?m)^12 cores: launch recipe.yaml .*--port (\d+)`)

	ports := map[string]bool{}
	for _, id := range []string{"41", "42"} {
		_, out, err := runWithStubs(t, readFile(t, "slurm/carillon.sbatch"), stubs, "SLURM_CPUS_PER_TASK=12", "SLURM_JOB_ID="+id)
		m := want.FindStringSubmatch(out)
		if err != nil || m == nil || ports[m[1]] {
			t.Fatalf("job %s, after the ports %v: %v\n%s", id, ports, err, out)
		}
		ports[m[1]] = true
	}
}

// The first machine copies the result to the bucket before it lets the others end, and passes on a status that is not 0.
func TestSkyPilotKeepsTheResult(t *testing.T) {
	var task struct {
		Run    string
		Mounts map[string]any `yaml:"file_mounts"`
	}
	if err := yaml.Unmarshal([]byte(readFile(t, "skypilot/carillon.yaml")), &task); err != nil {
		t.Fatal(err)
	}
	if bucket, _ := task.Mounts["/bucket"].(map[string]any); bucket["mode"] != "MOUNT" {
		t.Errorf("/bucket is %v, want a mounted bucket", bucket)
	}

	script := strings.ReplaceAll(task.Run, `"/bucket/`, `"$ROOT/bucket/`) + "\n"
	const result = "bucket/results/task/adapter/weights"
	stubs := map[string]string{
		"carillon": `while [ "$1" != --out ]; do shift; done; mkdir -p "$2/adapter"; echo trained > "$2/adapter/weights"; exit "$STATUS"`,
		"ssh":      `test -e "$ROOT/` + result + `"`,
	}
	env := []string{"SKYPILOT_NODE_RANK=0", "SKYPILOT_TASK_ID=task", "SKYPILOT_NODE_IPS=a\nb", "RECIPE=recipe.yaml", "BUCKET=b"}

	home, out, err := runWithStubs(t, script, stubs, append(env, "STATUS=0")...)
	if err != nil || readFile(t, filepath.Join(home, result)) != "trained\n" {
		t.Errorf("%v\n%s", err, out)
	}

	if _, out, err := runWithStubs(t, script, stubs, append(env, "STATUS=3")...); fmt.Sprint(err) != "exit status 3" {
		t.Errorf("a job that was stopped: %v, want exit status 3\n%s", err, out)
	}
}

// launch saves the job both before the time limit and after scancel. The script requeues it only in the first case.
func TestSlurmScriptDoesNotRequeueACancelledJob(t *testing.T) {
	for state, want := range map[string]bool{"RUNNING": true, "COMPLETING": false} {
		stubs := map[string]string{"carillon": "exit 3", "squeue": "echo " + state, "scontrol": `echo "$@"`}
		_, out, err := runWithStubs(t, readFile(t, "slurm/carillon.sbatch"), stubs, "SLURM_JOB_ID=7")

		requeued := strings.Contains(out, "requeue 7")
		if fmt.Sprint(err) != "exit status 3" || requeued != want {
			t.Errorf("%s: %v: %s", state, err, out)
		}
	}
}
