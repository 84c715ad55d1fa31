package sentence

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/job/rng"
	"carillon/nn"
)

// Dense is a linear layer with an activation, which follows the pooling. It stays frozen in all fine-tuning methods.
type Dense struct {
	In         int    `json:"in_features"`
	Out        int    `json:"out_features"`
	Bias       bool   `json:"bias"`
	Activation string `json:"activation_function"` // name of a PyTorch class, such as "torch.nn.Tanh"

	subdir  string
	tensors map[string][]float32
}

// activations maps PyTorch's activation classes to their names in package nn.
var activations = map[string]string{".Identity": "", ".Tanh": "tanh", ".ReLU": "relu", ".GELU": "gelu", ".SiLU": "silu"}

func readDense(dir, subdir string) (Dense, error) {
	d := Dense{Bias: true, Activation: "torch.nn.Tanh", subdir: subdir}
	file := subdir + "/config.json"

	var fields nn.Fields
	if err := bounded.ReadJSON(filepath.Join(dir, file), bounded.Config, &fields); err != nil {
		return d, err
	}
	if err := fields.Decode(&d); err != nil {
		return d, fmt.Errorf("%s: %w", file, err)
	}

	var problems nn.ConfigCheck
	_, known := activations[path.Ext(d.Activation)]
	problems.Refuse(!known, "activation_function is %.80q; expected Identity, Tanh, ReLU, GELU or SiLU of torch.nn", d.Activation)
	problems.Size("out_features", d.Out, 1, 1<<16)
	problems.Keys(fields, nn.FieldsOf(d), nn.Keys{
		Neutral: `module_input_name="sentence_embedding" module_output_name="sentence_embedding" use_residual=false`,
	})
	if err := problems.Err(); err != nil {
		return d, fmt.Errorf("%s: %w", file, err)
	}

	return d, nil
}

// LoadDense reads the weights of the Dense layers of the model in dir. width is the transformer's hidden size.
func (m *Modules) LoadDense(dir string, width int) error {
	for i := range m.Dense {
		d := &m.Dense[i]
		if err := d.load(filepath.Join(dir, d.subdir), width); err != nil {
			return fmt.Errorf("embedding model %s: %s: %w", hub.Portable(dir), d.subdir, err)
		}
		width = d.Out
	}
	return nil
}

func (d *Dense) load(dir string, width int) error {
	files, err := safetensors.OpenDir(dir)
	if err != nil {
		return err
	}
	defer files.Close()

	want := map[string][]int{"linear.weight": {d.Out, width}}
	if d.Bias {
		want["linear.bias"] = []int{d.Out}
	}

	d.tensors = map[string][]float32{}
	got := map[string][]int{}
	for _, t := range files.Tensors() {
		got[t.Name] = t.Shape
		d.tensors[t.Name] = make([]float32, t.Size())
		if err := files.Float32(t.Name, d.tensors[t.Name]); err != nil {
			return err
		}
	}

	if !maps.EqualFunc(got, want, slices.Equal) {
		return fmt.Errorf("its tensors have the shapes %v; expected %v", got, want)
	}
	return nil
}

// Width returns the length of the embeddings, given the transformer's hidden size.
func (m Modules) Width(transformer int) int {
	if len(m.Dense) == 0 {
		return transformer
	}
	return m.Dense[len(m.Dense)-1].Out
}

// Apply pools the hidden states x [B, T, d] and runs the Dense layers. It returns the embeddings [B·E, Width] of the texts, without
// normalizing them. LoadDense must have been called.
func (m Modules) Apply(p nn.Params, x *Node, s nn.Sequence) *Node {
	return m.project(p, nn.Poolings[m.Pooling](x, s))
}

// ApplyToPairs is Apply for texts that form pairs. It returns the features that a classifier of pairs takes, [B·E/2, PairWidth(Width)].
func (m Modules) ApplyToPairs(p nn.Params, x *Node, s nn.Sequence) *Node {
	vectors := m.Apply(p, x, s)
	width := vectors.Shape().Dim(1)

	pair := nn.SplitLast(Reshape(vectors, -1, 2*width), width, width)
	return pairFeatures(pair[0], pair[1])
}

// project runs the Dense layers on pooled vectors x [B, d].
func (m Modules) project(p nn.Params, x *Node) *Node {
	for _, d := range m.Dense {
		tensor := func(name string, shape ...int) *Node {
			fill := func(_ rng.Key, dst []float32) { copy(dst, d.tensors[name]) }
			return p.In(d.subdir).Buffer(name, fill, shape...)
		}

		x = nn.MatT(x, tensor("linear.weight", d.Out, x.Shape().Dim(1)))
		if d.Bias {
			x = nn.AddVector(x, tensor("linear.bias", d.Out))
		}
		if name := activations[path.Ext(d.Activation)]; name != "" {
			x = nn.Activate(name, x)
		}
	}
	return x
}

func (d Dense) files() []string {
	return []string{d.subdir + "/config.json", d.subdir + "/" + safetensors.SingleFile}
}

// DenseFiles returns the slash-separated paths of the files needed to load the model's Dense layers and Classifier,
// including modules.json and the pooling configuration. It returns nil if the model has no such layer.
func (m Modules) DenseFiles() (files []string) {
	for _, d := range m.Dense {
		files = append(files, d.files()...)
	}
	if m.HasClassifier {
		files = append(files, Dense{subdir: hub.ClassifierDir}.files()...)
	}

	if files == nil {
		return nil
	}
	return append(files, hub.ModulesFile, hub.PoolingFile)
}
