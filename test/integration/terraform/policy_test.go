package terraform

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"carillon/cluster/wire"
)

// policy checks the security rules of a module.
type policy struct {
	locals *hcl.EvalContext
	wrong  []string
	ports  map[string]bool // open ports, as "first-last"
	seen   map[string]int  // number of resources by type
}

// maxDevices is the number of ports that are open for the nodes of one machine.
const maxDevices = 16

// metricsPort is where the coordinators serve Prometheus metrics.
const metricsPort = 9464

func checkPolicy(m module) []string {
	p := &policy{
		ports: map[string]bool{},
		seen:  map[string]int{},
		locals: &hcl.EvalContext{
			Variables: map[string]cty.Value{},
			Functions: map[string]function.Function{"tostring": stdlib.MakeToFunc(cty.String)},
		},
	}

	var blocks []*hclsyntax.Block
	for _, name := range slices.Sorted(maps.Keys(m)) {
		f, diags := hclsyntax.ParseConfig([]byte(m[name]), name, hcl.InitialPos)
		if diags.HasErrors() {
			return []string{diags.Error()}
		}
		blocks = append(blocks, f.Body.(*hclsyntax.Body).Blocks...)
	}

	p.collectVariables(blocks)
	for _, b := range blocks {
		if b.Type == "resource" || b.Type == "data" {
			p.seen[b.Labels[0]]++
			p.resource(b)
		}
		if b.Type == "variable" && strings.HasSuffix(b.Labels[0], "_cidrs") {
			p.need(strings.Contains(m[b.Body.SrcRange.Filename], `!contains(var.`+b.Labels[0]+`, "0.0.0.0/0")`),
				"%s may be the whole world", b.Labels[0])
		}
	}

	p.checkModule()
	return p.wrong
}

func (p *policy) need(ok bool, format string, args ...any) {
	if !ok {
		p.wrong = append(p.wrong, fmt.Sprintf(format, args...))
	}
}

// collectVariables evaluates the locals that are constants.
func (p *policy) collectVariables(blocks []*hclsyntax.Block) {
	known := map[string]cty.Value{}
	for _, b := range blocks {
		if b.Type != "locals" {
			continue
		}
		for name, a := range b.Body.Attributes {
			if v, diags := a.Expr.Value(nil); !diags.HasErrors() {
				known[name] = v
			}
		}
	}
	p.locals.Variables["local"] = cty.ObjectVal(known)
}

// text returns an attribute's value as text, or "" if it is not a constant.
func (p *policy) text(body *hclsyntax.Body, name string) string {
	a := body.Attributes[name]
	if a == nil {
		return ""
	}

	v, diags := a.Expr.Value(p.locals)
	if diags.HasErrors() || !v.IsWhollyKnown() {
		return ""
	}
	if s, err := convert.Convert(v, cty.String); err == nil && !s.IsNull() {
		return s.AsString()
	}

	var all []string
	if v.CanIterateElements() {
		for it := v.ElementIterator(); it.Next(); {
			_, e := it.Element()
			if s, err := convert.Convert(e, cty.String); err == nil {
				all = append(all, s.AsString())
			}
		}
	}
	return strings.Join(all, " ")
}

// inside calls fn for each block of that name, at any depth.
func inside(body *hclsyntax.Body, name string, fn func(*hclsyntax.Body)) {
	for _, b := range body.Blocks {
		if b.Type == name {
			fn(b.Body)
		}
		inside(b.Body, name, fn)
	}
}

func (p *policy) resource(b *hclsyntax.Block) {
	name := b.Labels[0] + "." + b.Labels[1]
	body := b.Body
	p.need(!inState.MatchString(b.Labels[0]), "%s would put a secret into Terraform's state", name)
	role := p.text(body, "role")
	if strings.HasPrefix(b.Labels[0], "google_") && body.Attributes["role"] != nil {
		p.need(slices.Contains(roles, role), "%s gives the role %s", name, role)
	}

	switch b.Labels[0] {
	case "aws_vpc_security_group_ingress_rule":
		p.need(!strings.Contains(p.text(body, "cidr_ipv4")+p.text(body, "cidr_ipv6"), "/0"), "%s is open to the world", name)
		p.ports[p.text(body, "from_port")+"-"+p.text(body, "to_port")] = true
		p.need(p.text(body, "ip_protocol") == "tcp", "%s must allow tcp only", name)
	case "google_compute_firewall":
		p.need(!strings.Contains(p.text(body, "source_ranges"), "/0"), "%s is open to the world", name)
		p.need(body.Attributes["source_ranges"] != nil || body.Attributes["source_tags"] != nil, "%s lets everybody in", name)
		inside(body, "allow", func(allow *hclsyntax.Body) {
			ports := p.text(allow, "ports")
			if !strings.Contains(ports, "-") {
				ports += "-" + ports
			}
			p.ports[ports] = true
			p.need(p.text(allow, "protocol") == "tcp", "%s must allow tcp only", name)
		})
	case "aws_security_group":
		p.need(body.Attributes["ingress"] == nil && len(body.Blocks) == 0, "%s has rules of its own", name)
	case "aws_instance":
		p.coordinators(name, body, "instance_market_options")
		p.machine(name, body)
	case "aws_launch_template":
		p.machine(name, body)
	case "google_compute_instance":
		p.coordinators(name, body, "scheduling")
	case "google_tpu_v2_vm":
		inside(body, "scheduling_config", func(s *hclsyntax.Body) { p.need(p.text(s, "spot") == "true", "%s is not spot", name) })
	case "aws_iam_policy_document":
		p.document(name, body)
	case "aws_s3_bucket_public_access_block":
		for _, a := range []string{"block_public_acls", "block_public_policy", "ignore_public_acls", "restrict_public_buckets"} {
			p.need(p.text(body, a) == "true", "%s: %s is not true", name, a)
		}
	case "google_storage_bucket":
		p.bucket(name, body)
	case "aws_autoscaling_group":
		inside(body, "instances_distribution", func(d *hclsyntax.Body) {
			onlySpot := p.text(d, "on_demand_percentage_above_base_capacity") == "0"
			byCapacity := strings.Contains(p.text(d, "spot_allocation_strategy"), "capacity-optimized")
			p.need(onlySpot && byCapacity, "%s is not of spot machines, taken where there is room", name)
		})
	case "google_compute_region_instance_template":
		inside(body, "scheduling", func(s *hclsyntax.Body) {
			p.need(p.text(s, "provisioning_model") == "SPOT", "%s is not spot", name)
		})
	}
}

// inState matches resources whose secret content Terraform would keep in its state.
var inState = regexp.MustCompile(`_secret_version|^random_|^tls_`)

// roles are the Google roles that the module may grant: to read, and to use one key.
var roles = []string{"roles/storage.objectViewer", "roles/secretmanager.secretAccessor", "roles/cloudkms.cryptoKeyEncrypterDecrypter"}

// coordinators checks that there are three coordinators, and that they are not spot machines.
func (p *policy) coordinators(name string, body *hclsyntax.Body, spot string) {
	p.need(p.text(body, "count") == "3", "%s are not three", name)
	inside(body, spot, func(*hclsyntax.Body) { p.need(false, "%s may be spot machines", name) })
}

// machine checks that an AWS machine requires IMDSv2 and encrypts its disk.
func (p *policy) machine(name string, body *hclsyntax.Body) {
	tokens := 0
	disks := 0

	inside(body, "metadata_options", func(o *hclsyntax.Body) {
		tokens++
		p.need(p.text(o, "http_tokens") == "required" && p.text(o, "http_put_response_hop_limit") == "1",
			"%s allows IMDSv1, or access from containers", name)
	})

	for _, kind := range []string{"root_block_device", "ebs"} {
		inside(body, kind, func(d *hclsyntax.Body) {
			disks++
			p.need(p.text(d, "encrypted") == "true", "%s has a disk that is not encrypted", name)
		})
	}

	p.need(tokens == 1 && disks == 1, "%s says nothing of metadata_options or its disk", name)
}

// sessionActions matches a list of only the actions of Session Manager's agent, which have no resources.
var sessionActions = regexp.MustCompile(`^((ssm:UpdateInstanceInformation|ssmmessages:\w+) ?)+$`)

// document checks that a role's permissions name their actions and resources.
func (p *policy) document(name string, body *hclsyntax.Body) {
	inside(body, "statement", func(s *hclsyntax.Body) {
		actions := p.text(s, "actions")
		p.need(actions != "" && !strings.Contains(actions, "*"), "%s allows %q: expected actions by name", name, actions)

		// PutMetricData takes no resources, so a condition must restrict it.
		everything := slices.Contains(strings.Fields(p.text(s, "resources")), "*")
		isOwnMetric := actions == "cloudwatch:PutMetricData" && countInside(s, "condition") == 1
		p.need(!everything || isOwnMetric || sessionActions.MatchString(actions), "%s is about every resource", name)
		p.need(!strings.Contains(name, "node") || !strings.Contains(actions, "Delete"), "%s lets nodes delete", name)
	})
}

func (p *policy) bucket(name string, body *hclsyntax.Body) {
	encrypted := false
	versions := false
	cleans := false
	inside(body, "encryption", func(e *hclsyntax.Body) { encrypted = e.Attributes["default_kms_key_name"] != nil })
	inside(body, "versioning", func(v *hclsyntax.Body) { versions = p.text(v, "enabled") == "true" })
	inside(body, "lifecycle_rule", func(*hclsyntax.Body) { cleans = true })

	p.need(encrypted && versions && cleans, "%s: encrypted %t, versions %t, lifecycle %t", name, encrypted, versions, cleans)
	p.need(p.text(body, "public_access_prevention") == "enforced", "%s can be made public", name)
}

// checkModule checks that every bucket has all its settings, and that the open ports are
// those on which the program listens.
func (p *policy) checkModule() {
	if p.seen["aws_s3_bucket"] > 0 {
		for _, kind := range []string{
			"aws_s3_bucket_server_side_encryption_configuration", "aws_s3_bucket_lifecycle_configuration",
			"aws_s3_bucket_public_access_block",
		} {
			p.need(p.seen[kind] == p.seen["aws_s3_bucket"], "%d buckets, %d of %s", p.seen["aws_s3_bucket"], p.seen[kind], kind)
		}
	}

	want := []string{
		fmt.Sprintf("%d-%d", wire.HubPort, wire.HubPort), fmt.Sprintf("%d-%d", wire.RaftPort, wire.RaftPort),
		fmt.Sprintf("%d-%d", wire.NodePort, wire.NodePort+maxDevices-1), fmt.Sprintf("%d-%d", metricsPort, metricsPort),
	}
	if got := slices.Sorted(maps.Keys(p.ports)); !slices.Equal(got, want) {
		p.need(false, "open are the ports %v, the program listens on %v", got, want)
	}
}

func TestModulesFollowPolicy(t *testing.T) {
	for _, dir := range []string{"aws", "gcp"} {
		for _, w := range checkPolicy(read(t, dir)) {
			t.Errorf("%s: %s", dir, w)
		}
	}
}

// The policy finds each of these mistakes.
func TestPolicyFindsMistakes(t *testing.T) {
	for _, tt := range []struct{ dir, old, with, want string }{
		{"aws", `cidr_ipv4         = var.user_cidrs[count.index]`, `cidr_ipv4 = "0.0.0.0/0"`, "open to the world"},
		{"aws", `!contains(var.user_cidrs, "0.0.0.0/0") && `, ``, "user_cidrs may be the whole world"},
		{"aws", `http_tokens                 = "required"`, `http_tokens = "optional"`, "IMDSv1"},
		{"aws", `encrypted   = true`, `encrypted = false`, "not encrypted"},
		{"aws", `"s3:DeleteObject"]`, `"s3:*"]`, "expected actions by name"},
		{"aws", `["s3:PutObject"]`, `["s3:PutObject", "s3:DeleteObject"]`, "lets nodes delete"},
		{"aws", `resources = [aws_s3_bucket.store.arn]`, `resources = ["*"]`, "every resource"},
		{"aws", `hub_port     = 7400`, `hub_port = 4222`, "the program listens on"},
		{"aws", `to_port                      = local.raft_port`, `to_port = 65535`, "the program listens on"},
		{"aws", `block_public_acls       = true`, `block_public_acls = false`, "block_public_acls"},
		{"aws", `"ssm:UpdateInstanceInformation",`, `"ssm:GetParameter",`, "every resource"},
		{"gcp", `!contains(var.prometheus_cidrs, "0.0.0.0/0") && `, ``, "prometheus_cidrs may be the whole world"},
		{
			"aws", `resource "aws_s3_bucket_server_side_encryption_configuration"`, `resource "aws_s3_other"`,
			"0 of aws_s3_bucket_server_side_encryption_configuration",
		},
		{"aws", `on_demand_percentage_above_base_capacity = 0`, `on_demand_percentage_above_base_capacity = 100`, "not of spot machines"},
		{"aws", `  count                = 3`, `  count = 2`, "are not three"},
		{
			"aws", "  primary_network_interface {",
			"  instance_market_options {\n    market_type = \"spot\"\n  }\n  primary_network_interface {", "may be spot machines",
		},
		{"aws", `data "aws_secretsmanager_secret" "token"`, `data "aws_secretsmanager_secret_version" "token"`, "into Terraform's state"},
		{"gcp", `roles/storage.objectViewer`, `roles/storage.admin`, "gives the role roles/storage.admin"},
		{"gcp", `    spot        = true`, `    spot = false`, "google_tpu_v2_vm.node is not spot"},
		{"gcp", `default_kms_key_name = google_kms_crypto_key.bucket.id`, ``, "encrypted false"},
		{"gcp", `  lifecycle_rule {`, `  cors {`, "lifecycle false"},
		{"gcp", `source_ranges = var.user_cidrs`, `source_ranges = ["0.0.0.0/0"]`, "open to the world"},
		{"gcp", `source_tags = ["${var.name}-coordinator"]`, ``, "lets everybody in"},
		{"gcp", `raft_port    = 7401`, `raft_port = 22`, "the program listens on"},
		{"gcp", `provisioning_model          = "SPOT"`, `provisioning_model = "STANDARD"`, "is not spot"},
		{"gcp", `    enabled = true`, `    enabled = false`, "versions false"},
		{"gcp", `public_access_prevention    = "enforced"`, `public_access_prevention = "inherited"`, "made public"},
	} {
		m := read(t, tt.dir)
		replaced := m.replaceFirst(tt.old, tt.with)

		wrong := strings.Join(checkPolicy(m), "\n")
		if !replaced || !strings.Contains(wrong, tt.want) {
			t.Errorf("%s instead of %s (replaced: %t): found %q, want %q", tt.with, tt.old, replaced, wrong, tt.want)
		}
	}
}
