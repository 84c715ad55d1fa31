package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"testing"

	"go.yaml.in/yaml/v4"

	"carillon/internal/testtool"
)

// schema is the part of OpenAPI that says which keys and types an object may have.
type schema struct {
	Type       string
	Required   []string
	Properties map[string]*schema
	Items      *schema
	Additional *schema `yaml:"additionalProperties"`
}

// check returns a message for each place where value violates the schema.
func (s *schema) check(path string, value any) (wrong []string) {
	if s == nil {
		return []string{path + " is unknown"}
	}

	kind := fmt.Sprintf("%T", value)
	switch v := value.(type) {
	case int:
		kind = "integer"
	case []any:
		kind = "array"
		for _, item := range v {
			wrong = append(wrong, s.Items.check(path+"[]", item)...)
		}
	case map[string]any:
		kind = "object"
		for key, item := range v {
			wrong = append(wrong, cmp.Or(s.Properties[key], s.Additional).check(path+"."+key, item)...)
		}
		for _, key := range s.Required {
			if v[key] == nil {
				wrong = append(wrong, path+"."+key+" is missing")
			}
		}
	}

	if kind != s.Type {
		wrong = append(wrong, fmt.Sprintf("%s is %s, want %s", path, kind, s.Type))
	}
	return wrong
}

func TestScaledObjectMatchesKEDAsSchema(t *testing.T) {
	testtool.Long(t)

	cmd := testtool.Command(t, "go", "mod", "download", "-json", "github.com/kedacore/keda/v2@v2.17.2")
	cmd.Dir = t.TempDir()
	var module struct{ Dir string }
	if out, err := cmd.Output(); err != nil || json.Unmarshal(out, &module) != nil {
		testtool.SkipWithout(t, "KEDA's module", string(out))
	}

	definition := readFile(t, module.Dir+"/config/crd/bases/keda.sh_scaledobjects.yaml")
	var crd struct {
		Spec struct {
			Versions []struct{ Schema map[string]*schema }
		}
	}
	if err := yaml.Unmarshal([]byte(definition), &crd); err != nil {
		t.Fatal(err)
	}

	var object struct{ Spec map[string]any }
	if err := yaml.Unmarshal([]byte(readFile(t, "kubernetes/keda.yaml")), &object); err != nil {
		t.Fatal(err)
	}

	// The definition allows any key in a trigger's metadata, so the valid keys come from the scaler's source.
	scaler := readFile(t, module.Dir+"/pkg/scalers/prometheus_scaler.go")
	spec := crd.Spec.Versions[0].Schema["openAPIV3Schema"].Properties["spec"]
	metadata := &schema{Type: "object", Properties: map[string]*schema{}, Required: []string{"ignoreNullValues"}}
	for _, m := range regexp.MustCompile(`keda:"name=(\w+)`).FindAllStringSubmatch(scaler, -1) {
		metadata.Properties[m[1]] = &schema{Type: "string"}
	}
	spec.Properties["triggers"].Items.Properties["metadata"] = metadata

	if wrong := spec.check("spec", object.Spec); wrong != nil {
		t.Error(wrong)
	}
	if wrong := spec.check("spec", map[string]any{"triggers": 1, "maxReplicas": 1}); len(wrong) != 3 {
		t.Errorf("found %q, want a wrong type, an unknown key and a missing one", wrong)
	}
}
