package sentence

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/hub"
	"carillon/internal/safetensors"
)

// HeadModule is the prefix of a Classifier's parameter names in a model, as in "classifier.weight".
const HeadModule = "classifier"

// ClassifierWeights is the slash-separated path of a Classifier's weights file, relative to the model's directory.
const ClassifierWeights = hub.ClassifierDir + "/" + safetensors.SingleFile

// Classifier is a trained linear layer on top of an embedding model, which outputs logits or a regression value. Its
// input is the embedding of a text or, for a pair of texts, a vector of features computed from both embeddings. It is
// stored as a Dense module of sentence-transformers (run/FORMAT.md#a-classifier-on-an-embedding-model).
type Classifier struct {
	Weight []float32 // [outputs, inputs]
	Bias   []float32 // [outputs]
}

// HasClassifier reports whether the model or adapter in dir has a Classifier.
func HasClassifier(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, filepath.FromSlash(ClassifierWeights)))
	return err == nil
}

// ReadClassifier reads the Classifier of the model or adapter in dir.
func ReadClassifier(dir string) (*Classifier, error) {
	d, err := readDense(dir, hub.ClassifierDir)
	if err != nil {
		return nil, err
	}
	if !d.Bias || d.Activation != identity {
		return nil, fmt.Errorf("%s/config.json: expected a bias, and the activation_function %s", d.subdir, identity)
	}
	if err := d.load(filepath.Join(dir, d.subdir), d.In); err != nil {
		return nil, fmt.Errorf("%s: %w", ClassifierWeights, err)
	}

	return &Classifier{Weight: d.tensors["linear.weight"], Bias: d.tensors["linear.bias"]}, nil
}

const identity = "torch.nn.modules.linear.Identity"

// Inputs returns the length of the vectors that the layer takes.
func (c *Classifier) Inputs() int { return len(c.Weight) / len(c.Bias) }

// Tensors returns the layer's parameters, named module+".weight" and module+".bias".
func (c *Classifier) Tensors(module string) []safetensors.Tensor {
	return []safetensors.Tensor{
		{Name: module + ".weight", Shape: []int{len(c.Bias), c.Inputs()}, Data: c.Weight},
		{Name: module + ".bias", Shape: []int{len(c.Bias)}, Data: c.Bias},
	}
}

func (c *Classifier) write(dir string) error {
	var weights bytes.Buffer
	if err := safetensors.Write(&weights, safetensors.F32, c.Tensors("linear")); err != nil {
		return err
	}
	if err := writeFile(dir, ClassifierWeights, weights.Bytes()); err != nil {
		return err
	}

	config := Dense{In: c.Inputs(), Out: len(c.Bias), Bias: true, Activation: identity}
	return writeJSON(dir, map[string]any{hub.ClassifierDir + "/config.json": config})
}

// PairWidth returns the size of a Classifier's input for a pair of texts, given the size of one embedding.
func PairWidth(width int) int { return 3*width + 1 }

// PairFeaturesInPython is the PyTorch expression for the features of a pair of normalized embeddings u and v.
const PairFeaturesInPython = "torch.cat([u, v, (u - v).abs(), 20 * (u * v).sum(-1, keepdim=True) - 15], -1)"

// pairFeatures returns a classifier's input [B, PairWidth(d)] for two embeddings [B, d]. It consists of the
// normalized u and v, |u - v| (Reimers and Gurevych, 2019, https://arxiv.org/abs/1908.10084, section 3), and their
// cosine. The cosine enters as 20·cos - 15: embedding models are trained with a scale of 20, and 15/20 is a typical
// cosine of related texts. The large scale makes the head learn from the cosine first.
func pairFeatures(u, v *Node) *Node {
	u = normalize(u)
	v = normalize(v)

	cosine := ReduceAndKeep(Mul(u, v), ReduceSum, -1)
	distance := Abs(Sub(u, v))
	similarity := AddScalar(MulScalar(cosine, 20.0), -15.0)
	return Concatenate([]*Node{u, v, distance, similarity}, -1)
}

func normalize(x *Node) *Node {
	// epsilon avoids a division by zero for a row of padding, which has no tokens.
	const epsilon = 1e-12

	squaredNorm := ReduceAndKeep(Square(x), ReduceSum, -1)
	return Div(x, Sqrt(AddScalar(squaredNorm, epsilon)))
}
