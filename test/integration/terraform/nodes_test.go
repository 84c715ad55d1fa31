package terraform

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/objstore"
)

// statement is a statement of an IAM policy.
type statement struct {
	deny               bool
	actions, resources []string
}

// nodeStatements returns the statements that give the nodes on AWS access to the bucket and the secrets.
func nodeStatements(t *testing.T) (all []statement) {
	t.Helper()
	name := filepath.Join("aws", "storage.tf")
	f, diags := hclsyntax.ParseConfig([]byte(read(t, "aws")[name]), name, hcl.InitialPos)
	if diags.HasErrors() {
		t.Fatal(diags)
	}

	refersTo := func(a *hclsyntax.Attribute, name string) bool {
		return slices.ContainsFunc(a.Expr.Variables(), func(v hcl.Traversal) bool {
			return strings.HasPrefix(strings.Join(namesOf(v), ".")+".", name+".")
		})
	}

	blocks := f.Body.(*hclsyntax.Body).Blocks
	for _, policy := range blocks {
		isRolePolicy := policy.Type == "resource" && policy.Labels[0] == "aws_iam_role_policy"
		if !isRolePolicy || !refersTo(policy.Body.Attributes["role"], "aws_iam_role.node") {
			continue
		}

		for _, b := range blocks {
			if b.Type == "data" && refersTo(policy.Body.Attributes["policy"], "data."+strings.Join(b.Labels, ".")) {
				inside(b.Body, "statement", func(s *hclsyntax.Body) {
					deny := s.Attributes["effect"] != nil && constants(t, s, "effect")[0] == "Deny"
					all = append(all, statement{deny: deny, actions: constants(t, s, "actions"), resources: constants(t, s, "resources")})
				})
			}
		}
	}
	return all
}

// constants evaluates an attribute that is a string or a list of strings.
func constants(t *testing.T, body *hclsyntax.Body, name string) (out []string) {
	t.Helper()
	arn := func(s string) cty.Value { return cty.ObjectVal(map[string]cty.Value{"arn": cty.StringVal(s)}) }
	v, diags := body.Attributes[name].Expr.Value(&hcl.EvalContext{Variables: map[string]cty.Value{
		"aws_s3_bucket": object("store", arn("STORE")),
		"local":         object("binary", cty.StringVal("BINARY")),
		"data":          object("aws_secretsmanager_secret", object("token", arn("TOKEN"))),
	}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}

	if v.Type() == cty.String {
		return []string{v.AsString()}
	}
	for _, e := range v.AsValueSlice() {
		out = append(out, e.AsString())
	}
	return out
}

// allows applies IAM's rules: * and ? match any characters, and a denial wins.
func allows(all []statement, action, resource string) (allowed bool) {
	for _, s := range all {
		matches := slices.Contains(s.actions, action) && slices.ContainsFunc(s.resources, func(pattern string) bool {
			expr := strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(pattern))
			return regexp.MustCompile("^" + expr + "$").MatchString(resource)
		})
		if matches && s.deny {
			return false
		}
		allowed = allowed || matches
	}
	return allowed
}

// A node's machine can store a checkpoint's chunks and report damage. It can neither delete anything nor change which
// checkpoint is the newest.
func TestNodesOnlyReadAndStoreChunks(t *testing.T) {
	store := &objstore.Mem{}
	if _, err := checkpoint.PutChunk(t.Context(), store, "my-job", 0, 100, []byte("chunk")); err != nil {
		t.Fatal(err)
	}

	var chunk string
	err := store.List(t.Context(), "", func(key string) error {
		chunk = key
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	manifest := chunk[:strings.LastIndexByte(chunk, '/')] + "/manifest-00.json"
	all := nodeStatements(t)
	report := inputs.ReportKey(checkpoint.ModelPieceKey("00"))

	for _, key := range []string{
		chunk, report, manifest, "my-0000000100/holds/A", "_prune/A", checkpoint.HeadKey("my-job"), checkpoint.HeadKey("my-0000000100"),
		checkpoint.ShardKey("00"), checkpoint.ModelPieceKey("00"),
	} {
		arn := "STORE/jobs/" + key
		if !allows(all, "s3:GetObject", arn) {
			t.Errorf("nodes cannot read %s", key)
		}
		if want := key == chunk || key == report; allows(all, "s3:PutObject", arn) != want {
			t.Errorf("nodes can write %s: %t", key, !want)
		}
		if allows(all, "s3:DeleteObject", arn) {
			t.Errorf("nodes can delete %s", key)
		}
	}
}
