package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/nn"
)

// poolings reduce hidden states x [B, T, d] to one vector for each text [B, d], as the module Pooling of
// sentence-transformers does. Padding does not count. The keys are their names in a recipe.
var poolings = map[string]func(x, mask *Node) *Node{
	"mean": func(x, mask *Node) *Node { return Div(weightedSum(x, isToken(mask))) },
	"cls":  func(x, _ *Node) *Node { return Squeeze(Slice(x, AxisRange(), AxisElem(0)), 1) },
	"last": func(x, mask *Node) *Node { return nn.PickRows(x, nn.LastTokens(mask)) },
	"max": func(x, mask *Node) *Node {
		return ReduceMax(Add(x, ExpandDims(MulScalar(OneMinus(isToken(mask)), -1e9), -1)), 1)
	},
	"weightedmean": func(x, mask *Node) *Node { // token t has the weight t+1 (Muennighoff, 2022, https://arxiv.org/abs/2202.08904)
		token := isToken(mask)
		return Div(weightedSum(x, Mul(token, OnePlus(Iota(x.Graph(), token.Shape(), 1)))))
	},
	"mean_sqrt_len": func(x, mask *Node) *Node {
		sum, n := weightedSum(x, isToken(mask))
		return Div(sum, Sqrt(n))
	},
	NoPooling: func(x, _ *Node) *Node { return x },
}

// NoPooling is the pooling that keeps a vector for each token: Encoder.Features returns [Rows, Len, Width].
const NoPooling = "none"

// isToken returns 1 for each token and 0 for padding, float32 [B, T].
func isToken(mask *Node) *Node { return ConvertDType(MinScalar(mask, int32(1)), dtypes.Float32) }

// weightedSum returns the sum [B, d] of x [B, T, d] times weights [B, T], and the sum of the weights [B, 1], or 1 for
// a row without tokens.
func weightedSum(x, weights *Node) (sum, total *Node) {
	return ReduceSum(Mul(x, ExpandDims(weights, -1)), 1), ExpandDims(MaxScalar(ReduceSum(weights, 1), float32(1)), -1)
}

// PoolingOf returns the pooling that the embedding model in dir was trained with, by its name in a recipe. It is ""
// if the model has no hub.PoolingFile, and an error if that names no single known pooling.
func PoolingOf(dir string) (string, error) {
	text, err := bounded.ReadFile(filepath.Join(dir, filepath.FromSlash(hub.PoolingFile)), bounded.Config)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	pooling, err := parsePooling(text)
	if err != nil {
		return "", fmt.Errorf("base model %s: %w; set feature.pooling", hub.Portable(dir), ConfigError(hub.PoolingFile, err))
	}
	return pooling, nil
}

// modeNames turns the names of sentence-transformers, such as cls_token, mean_tokens and lasttoken, into ours.
var modeNames = strings.NewReplacer("_tokens", "", "_token", "", "token", "")

// parsePooling reads a hub.PoolingFile. Old ones have a key for each mode, new ones name the modes in pooling_mode.
func parsePooling(text []byte) (string, error) {
	var keys map[string]any
	if err := json.Unmarshal(text, &keys); err != nil {
		return "", err
	}
	var modes []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if mode, ok := strings.CutPrefix(key, "pooling_mode_"); ok && keys[key] == true {
			modes = append(modes, mode)
		}
	}
	if named := keys["pooling_mode"]; named != nil { // a name, or a list of them
		modes = strings.Fields(strings.Trim(fmt.Sprint(named), "[]"))
	}
	pooling := modeNames.Replace(strings.Join(modes, " "))
	if _, ok := poolings[pooling]; !ok {
		return "", fmt.Errorf("the pooling modes are %q; expected one of %q", modes, slices.Sorted(maps.Keys(poolings)))
	}
	return pooling, nil
}
