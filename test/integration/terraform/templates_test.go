package terraform

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/testtool"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"go.yaml.in/yaml/v4"
)

// cloudConfig is a configuration of cloud-init.
type cloudConfig struct {
	WriteFiles []struct {
		Path, Permissions, Content string
	} `yaml:"write_files"`
	RunCmd [][]string `yaml:"runcmd"`
}

// templateArgs lists the variables that a module passes to a template.
func templateArgs(t *testing.T, dir, template string) (names []string) {
	t.Helper()
	for name, text := range read(t, dir) {
		f, diags := hclsyntax.ParseConfig([]byte(text), name, hcl.InitialPos)
		if diags.HasErrors() {
			t.Fatal(diags)
		}

		_ = hclsyntax.VisitAll(f.Body.(*hclsyntax.Body), func(n hclsyntax.Node) hcl.Diagnostics {
			call, ok := n.(*hclsyntax.FunctionCallExpr)
			if !ok || call.Name != "templatefile" {
				return nil
			}
			path := call.Args[0].Range()
			if !strings.Contains(text[path.Start.Byte:path.End.Byte], template) {
				return nil
			}

			for _, item := range call.Args[1].(*hclsyntax.ObjectConsExpr).Items {
				if key, diags := item.KeyExpr.Value(nil); !diags.HasErrors() {
					names = append(names, key.AsString())
				}
			}
			return nil
		})
	}

	slices.Sort(names)
	return names
}

// render fills a template: variable x gets the value THE-X.
func render(t *testing.T, dir, name string) (text string) {
	t.Helper()
	path := filepath.Join(modulesDir, dir, name)
	source, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	expr, diags := hclsyntax.ParseTemplate(source, path, hcl.InitialPos)
	if diags.HasErrors() {
		t.Fatal(diags)
	}

	var wants []string
	vars := map[string]cty.Value{}
	for _, v := range expr.Variables() {
		if _, known := vars[v.RootName()]; !known {
			wants = append(wants, v.RootName())
			vars[v.RootName()] = cty.StringVal("THE-" + strings.ToUpper(v.RootName()))
		}
	}

	slices.Sort(wants)
	if has := templateArgs(t, dir, name); !slices.Equal(has, wants) {
		t.Errorf("%s: the module passes %v, the template uses %v", path, has, wants)
	}

	v, diags := expr.Value(&hcl.EvalContext{Variables: vars})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return v.AsString()
}

func TestMachineConfigs(t *testing.T) {
	for _, dir := range []string{"aws", "gcp"} {
		for role, wants := range map[string][]string{
			"coordinator": {
				"--name THE-NAME", "--advertise THE-ADDRESS", "--coordinators THE-JOIN", "'THE-STORE'", "/etc/carillon/tls", "THE-SECRET",
				"THE-SHA256", "--metrics :THE-METRICS_PORT",
			},
			"node": {"--token-file /etc/carillon/token", "--devices THE-DEVICES", "--spot " + dir, "THE-SECRET", "THE-SHA256"},
		} {
			text := render(t, dir, role+".yaml.tftpl")
			var c cloudConfig
			d := yaml.NewDecoder(strings.NewReader(text))
			d.KnownFields(true)
			if err := d.Decode(&c); err != nil || !strings.HasPrefix(text, "#cloud-config\n") {
				t.Errorf("%s/%s: %v", dir, role, err)
				continue
			}

			for _, want := range wants {
				if !strings.Contains(text, want) {
					t.Errorf("%s/%s does not say %q", dir, role, want)
				}
			}
			if strings.Contains(text, "${") {
				t.Errorf("%s/%s: something is not filled in", dir, role)
			}
			checkFiles(t, dir+"/"+role, c)
		}
	}
}

// checkFiles checks that a shell can parse a machine's scripts, that its units are valid, and that it starts only
// files that it has written.
func checkFiles(t *testing.T, what string, c cloudConfig) {
	t.Helper()
	var paths []string
	for _, f := range c.WriteFiles {
		paths = append(paths, f.Path, filepath.Base(f.Path))
		if strings.HasSuffix(f.Path, ".service") {
			checkUnit(t, what, filepath.Base(f.Path), f.Content)
		}
		if !strings.HasPrefix(f.Content, "#!") {
			continue
		}

		cmd := testtool.Command(t, "sh", "-n")
		cmd.Stdin = strings.NewReader(f.Content)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %s: %v %s", what, f.Path, err, out)
		}

		isCareful := strings.Contains(f.Content, "sha256sum -c") && strings.Contains(f.Content, "umask 077")
		if strings.HasSuffix(f.Path, "-install") && !isCareful {
			t.Errorf("%s: %s lacks sha256sum -c or umask 077", what, f.Path)
		}
	}

	for _, cmd := range c.RunCmd {
		last := cmd[len(cmd)-1]
		if last != "daemon-reload" && !slices.ContainsFunc(paths, func(p string) bool { return strings.Contains(last, p) }) {
			t.Errorf("%s: %v starts a missing file", what, cmd)
		}
	}
}

// checkUnit verifies a unit with systemd, if it is installed.
func checkUnit(t *testing.T, what, name, text string) {
	t.Helper()
	program, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Logf("%s: systemd-analyze is not installed", what)
		return
	}

	path := filepath.Join(t.TempDir(), name)
	installed := strings.ReplaceAll(text, "/usr/local/bin/carillon", "/bin/echo") // systemd requires that the program exists.
	if err := os.WriteFile(path, []byte(installed), 0o644); err != nil {
		t.Fatal(err)
	}

	out, err := testtool.Command(t, program, "verify", "--man=no", path).CombinedOutput()
	if err != nil || strings.Contains(string(out), path) {
		t.Errorf("%s: %v\n%s", what, err, out)
	}
}
