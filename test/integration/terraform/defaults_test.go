package terraform

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/tryfunc"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"carillon/backend/xlaplugin"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
)

// This file checks what makes a cluster work at the first try, and keeps its bill small.

// topBlocks returns the bodies of a module's blocks by their type and labels, such as "variable node_types".
func topBlocks(t *testing.T, dir string) map[string]*hclsyntax.Body {
	t.Helper()
	all := map[string]*hclsyntax.Body{}
	for name, text := range read(t, dir) {
		f, diags := hclsyntax.ParseConfig([]byte(text), name, hcl.InitialPos)
		if diags.HasErrors() {
			t.Fatal(diags)
		}

		for _, b := range f.Body.(*hclsyntax.Body).Blocks {
			key := strings.Join(append([]string{b.Type}, b.Labels...), " ")
			if b.Type == "locals" {
				key += " " + name
			}
			all[key] = b.Body
		}
	}
	return all
}

// topBlock returns the body of a top-level block, which must exist.
func topBlock(t *testing.T, dir, name string) *hclsyntax.Body {
	t.Helper()
	body := topBlocks(t, dir)[name]
	if body == nil {
		t.Fatalf("%s has no %s", dir, name)
	}
	return body
}

// functions are the Terraform functions that the evaluated attributes call.
var functions = map[string]function.Function{
	"ceil":       stdlib.CeilFunc,
	"concat":     stdlib.ConcatFunc,
	"distinct":   stdlib.DistinctFunc,
	"formatlist": stdlib.FormatListFunc,
	"join":       stdlib.JoinFunc,
	"length":     stdlib.LengthFunc,
	"max":        stdlib.MaxFunc,
	"range":      stdlib.RangeFunc,
	"regex":      stdlib.RegexFunc,
	"try":        tryfunc.TryFunc,
}

// value evaluates an attribute, which must exist.
func value(t *testing.T, body *hclsyntax.Body, name string, vars map[string]cty.Value) cty.Value {
	t.Helper()
	if body.Attributes[name] == nil {
		t.Fatalf("%s: there is no %s", body.SrcRange, name)
	}

	v, diags := body.Attributes[name].Expr.Value(&hcl.EvalContext{Variables: vars, Functions: functions})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return v
}

func checkText(t *testing.T, body *hclsyntax.Body, name, want string) {
	t.Helper()
	if got := value(t, body, name, nil).AsString(); got != want {
		t.Errorf("%s: %s is %q, want %q", body.SrcRange, name, got, want)
	}
}

func countInside(body *hclsyntax.Body, name string) (n int) {
	inside(body, name, func(*hclsyntax.Body) { n++ })
	return n
}

func textList(words string) cty.Value {
	var all []cty.Value
	for _, w := range strings.Fields(words) {
		all = append(all, cty.StringVal(w))
	}
	return cty.TupleVal(all)
}

func object(name string, v cty.Value) cty.Value { return cty.ObjectVal(map[string]cty.Value{name: v}) }

func TestNodesHaveOneKindOfGPU(t *testing.T) {
	for dir, examples := range map[string]map[string]bool{
		"aws": {
			"p5.48xlarge": true, "c7i.4xlarge c7a.4xlarge": true, "": false, "g5.xlarge g6.xlarge": false, "g6.xlarge g6e.xlarge": false,
			"p4d.24xlarge p4de.24xlarge": false, "g5.xlarge c7i.4xlarge": false,
		},
		"gcp": {
			"a3-highgpu-8g": true, "c3-standard-8 c2d-standard-8": true, "": false, "g2-standard-4 a2-highgpu-1g": false,
			"a2-highgpu-1g a2-ultragpu-1g": false, "g2-standard-4 c3-standard-8": false,
		},
	} {
		variable := topBlock(t, dir, "variable node_types")
		accepts := func(types cty.Value) bool {
			return value(t, variable.Blocks[0].Body, "condition", map[string]cty.Value{"var": object("node_types", types)}).True()
		}

		if !accepts(value(t, variable, "default", nil)) {
			t.Errorf("%s: the default node_types are refused", dir)
		}
		for types, want := range examples {
			if accepts(textList(types)) != want {
				t.Errorf("%s: node_types %q: accepted is %t", dir, types, !want)
			}
		}
	}
}

func TestNodesShareAZone(t *testing.T) {
	scaling := topBlock(t, "aws", "resource aws_autoscaling_group nodes")
	subnets, _ := scaling.Attributes["vpc_zone_identifier"].Expr.(*hclsyntax.TupleConsExpr)
	if subnets == nil || len(subnets.Exprs) != 1 {
		t.Error("aws: want a list of one subnet for the nodes")
	}

	group := topBlock(t, "gcp", "resource google_compute_region_instance_group_manager nodes")
	checkText(t, group, "distribution_policy_target_shape", "ANY_SINGLE_ZONE")
}

func TestGoogleNodesCanUseTheirGPU(t *testing.T) {
	image := value(t, topBlock(t, "gcp", "variable node_image"), "default", nil).AsString()
	_, version, _ := strings.Cut(image, "-with-nvidia-")
	if driver, err := strconv.Atoi(version); err != nil || driver < xlaplugin.MinCUDADriver {
		t.Errorf("the image is %s, want one with driver %d or later", image, xlaplugin.MinCUDADriver)
	}

	inside(topBlock(t, "gcp", "resource google_compute_region_instance_template node"), "disk", func(disk *hclsyntax.Body) {
		checkText(t, disk, "disk_type", "pd-balanced")
	})
}

// chargedByVolume matches resources that would charge for each checkpoint, even after it is deleted.
var chargedByVolume = regexp.MustCompile(`aws_nat_gateway|aws_s3_bucket_versioning|google_compute_router_nat`)

func TestCheckpointsCostNothingExtra(t *testing.T) {
	for _, dir := range []string{"aws", "gcp"} {
		for name := range topBlocks(t, dir) {
			if chargedByVolume.MatchString(name) {
				t.Errorf("%s has %s", dir, name)
			}
		}
	}

	checkText(t, topBlock(t, "aws", "resource aws_vpc_endpoint s3"), "vpc_endpoint_type", "Gateway")
	for _, name := range []string{"google_compute_instance coordinator", "google_compute_region_instance_template node"} {
		if countInside(topBlock(t, "gcp", "resource "+name), "access_config") != 1 {
			t.Errorf("%s has no external address, so it cannot reach the store", name)
		}
	}
}

// node_count has no default, so nobody rents GPUs by accident. Changes to it take effect, so 0 ends the bill.
func TestNodeCountDecides(t *testing.T) {
	for dir, group := range map[string]string{"aws": "aws_autoscaling_group", "gcp": "google_compute_region_instance_group_manager"} {
		if topBlock(t, dir, "variable node_count").Attributes["default"] != nil {
			t.Errorf("%s: node_count has a default", dir)
		}
		inside(topBlock(t, dir, "resource "+group+" nodes"), "lifecycle", func(l *hclsyntax.Body) {
			if l.Attributes["ignore_changes"] != nil {
				t.Errorf("%s: the group ignores changes", dir)
			}
		})
	}
}

// A machine whose node has ended, or was never installed, turns itself off, so that its group replaces it.
func TestUselessMachinesAreReplaced(t *testing.T) {
	for _, dir := range []string{"aws", "gcp"} {
		text := render(t, dir, "node.yaml.tftpl")
		for _, want := range []string{
			" --max-failing ", " SuccessAction=poweroff\n", " FailureAction=poweroff\n", " OOMPolicy=continue\n", "done' || poweroff]",
		} {
			if !strings.Contains(text, want) {
				t.Errorf("%s: the node's configuration lacks %q", dir, want)
			}
		}
		if strings.Contains(text, " Restart=") {
			t.Errorf("%s: a failing node is restarted on the same machine", dir)
		}
	}

	checkText(t, topBlock(t, "aws", "resource aws_launch_template node"), "instance_initiated_shutdown_behavior", "terminate")
}

// The output connect opens a tunnel to each coordinator's port, and names the tunnels in CARILLON_COORDINATORS.
func TestConnectOpensTunnels(t *testing.T) {
	for dir, tunnel := range map[string]string{
		"aws": `^ssm start-session .*--target %s .* portNumber=%d,localPortNumber=%s$`,
		"gcp": `^compute start-iap-tunnel %s %d .* 127\.0\.0\.1:%s$`,
	} {
		var coordinators []cty.Value
		for _, name := range textList("c1 c2 c3").AsValueSlice() {
			coordinators = append(coordinators, cty.ObjectVal(map[string]cty.Value{"id": name, "name": name}))
		}

		locals := topBlock(t, dir, "locals "+dir+"/network.tf")
		script := value(t, topBlock(t, dir, "output connect"), "value", map[string]cty.Value{
			"aws_instance":            object("coordinator", cty.TupleVal(coordinators)),
			"google_compute_instance": object("coordinator", cty.TupleVal(coordinators)),
			"var":                     cty.ObjectVal(map[string]cty.Value{"region": cty.StringVal("r"), "project": cty.StringVal("p")}),
			"local": cty.ObjectVal(map[string]cty.Value{
				"hub_port": value(t, locals, "hub_port", nil), "tunnel_ports": value(t, locals, "tunnel_ports", nil),
				"zones": textList("a b c"),
			}),
		}).AsString()

		const stubs = `aws() { echo "$*"; }; gcloud() { echo "$*"; }; `
		cmd := testtool.Command(t, "sh", "-c", stubs+script+"\nwait; printenv CARILLON_COORDINATORS")
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		addresses := strings.Split(lines[len(lines)-1], ",")
		if err != nil || len(addresses) != len(coordinators) {
			t.Fatalf("%s: %v\n%s", dir, err, out)
		}

		for i, address := range addresses {
			want := regexp.MustCompile(fmt.Sprintf(tunnel, fmt.Sprint("c", i+1), wire.HubPort, strings.TrimPrefix(address, "127.0.0.1:")))
			if !slices.ContainsFunc(lines, want.MatchString) {
				t.Errorf("%s: no command matches %s:\n%s", dir, want, out)
			}
		}
	}
}

// The permissions on AWS and the firewall on Google Cloud allow the tunnels to the coordinators.
func TestTunnelsAreAllowed(t *testing.T) {
	for _, role := range []string{"coordinator", "node"} {
		policy := value(t, topBlock(t, "aws", "resource aws_iam_role_policy "+role+"_sessions"), "policy", map[string]cty.Value{
			"data": object("aws_iam_policy_document", object("sessions", object("json", cty.StringVal("SESSIONS")))),
		})
		if policy.AsString() != "SESSIONS" {
			t.Errorf("aws: a %s cannot reach Session Manager", role)
		}
	}

	const proxy = "35.235.240.0/20" // Identity-Aware Proxy
	firewall := topBlock(t, "gcp", "resource google_compute_firewall tunnels")
	if got := value(t, firewall, "source_ranges", nil); !got.RawEquals(textList(proxy)) {
		t.Errorf("gcp: tunnels may come from %#v, want %s", got, proxy)
	}
}
