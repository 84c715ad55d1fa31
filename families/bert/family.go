package bert

import (
	"regexp"
	"strings"

	"carillon/nn"
)

// family holds the module names of a BERT variant, and says how its graph differs from the others.
type family struct {
	root              string // module of the model without a head
	tokenTypes        bool   // the model has token type embeddings
	padTokenID        int    // pad_token_id where config.json has none
	positionsAfterPad bool   // positions start after pad_token_id, not at 0
	relativeBias      bool   // all layers add the same nn.RelativeBias to their attention scores
	distilKeys        bool   // config.json has DistilBERT's names

	layers                    string // the module that holds the layers; the names below are relative to one layer
	query, key, value, output string
	attentionNorm             string
	up, down, outputNorm      string
	attentionBottleneck       string // where AdapterHub puts the bottleneck adapter after attention
	outputBottleneck          string // where it puts the one after the feed-forward sublayer

	pooler          string // the module that pools the first token for the classifier; "": none
	classifierDense string // the classifier's hidden layer; "": none
	activation      string // the activation after pooler or classifierDense
	classifier      string // the classifier's output layer

	transform, transformNorm string // the masked-LM head's hidden layer
	decoder, decoderBias     string // the masked-LM head's output layer, and the module with its bias
	lmActivation             string // the masked-LM head's activation; "": hidden_act

	unused []nn.UnusedTensors
}

// positionIDs matches a buffer with the numbers 0, 1, …, which old files contain.
var positionIDs = nn.UnusedTensors{
	Names:  regexp.MustCompile(`(^|\.)embeddings\.position_ids$`),
	Reason: "a buffer of the numbers 0, 1, …: positions are computed",
}

// families lists the variants by their model_type. XLM-RoBERTa is RoBERTa trained on a hundred languages.
var families = map[string]family{
	"bert":        bert,
	"roberta":     roberta,
	"xlm-roberta": roberta,
	"distilbert":  distilbert,
	"mpnet":       mpnet(),
}

// bert is the original (Devlin et al., 2018, https://arxiv.org/abs/1810.04805). Its
// classifiers read the pooler's output.
var bert = family{
	root:       "bert",
	tokenTypes: true,

	layers:              "encoder.layer",
	query:               "attention.self.query",
	key:                 "attention.self.key",
	value:               "attention.self.value",
	output:              "attention.output.dense",
	attentionNorm:       "attention.output.LayerNorm",
	attentionBottleneck: "attention.output",
	up:                  "intermediate.dense",
	down:                "output.dense",
	outputNorm:          "output.LayerNorm",
	outputBottleneck:    "output",

	pooler:     "bert.pooler",
	activation: "tanh",
	classifier: "classifier",

	transform:     "cls.predictions.transform.dense",
	transformNorm: "cls.predictions.transform.LayerNorm",
	decoder:       "cls.predictions.decoder",
	decoderBias:   "cls.predictions",

	unused: []nn.UnusedTensors{positionIDs, {
		Names:  regexp.MustCompile(`^cls\.seq_relationship\.`),
		Reason: "the head for next-sentence prediction, which only pretraining needs",
	}},
}

// roberta is BERT trained longer (Liu et al., 2019, https://arxiv.org/abs/1907.11692).
// Positions start after pad_token_id, and the classifier has a hidden layer of its own
// instead of the pooler.
var roberta = family{
	root:              "roberta",
	tokenTypes:        true,
	padTokenID:        1,
	positionsAfterPad: true,

	layers:              bert.layers,
	query:               bert.query,
	key:                 bert.key,
	value:               bert.value,
	output:              bert.output,
	attentionNorm:       bert.attentionNorm,
	attentionBottleneck: bert.attentionBottleneck,
	up:                  bert.up,
	down:                bert.down,
	outputNorm:          bert.outputNorm,
	outputBottleneck:    bert.outputBottleneck,

	classifierDense: "classifier.dense",
	activation:      "tanh",
	classifier:      "classifier.out_proj",

	transform:     "lm_head.dense",
	transformNorm: "lm_head.layer_norm",
	lmActivation:  "gelu",
	decoder:       "lm_head.decoder",
	decoderBias:   "lm_head",

	unused: []nn.UnusedTensors{positionIDs, {
		Names:  regexp.MustCompile(`^(\w+\.)?pooler\.`),
		Reason: "no head of this family uses the pooler",
	}},
}

// distilbert is a BERT with half the layers (Sanh et al., 2019,
// https://arxiv.org/abs/1910.01108), without token types and pooler.
var distilbert = family{
	root:       "distilbert",
	distilKeys: true,

	layers:              "transformer.layer",
	query:               "attention.q_lin",
	key:                 "attention.k_lin",
	value:               "attention.v_lin",
	output:              "attention.out_lin",
	attentionNorm:       "sa_layer_norm",
	attentionBottleneck: "attention_adapters",
	up:                  "ffn.lin1",
	down:                "ffn.lin2",
	outputNorm:          "output_layer_norm",
	outputBottleneck:    "output_adapters",

	classifierDense: "pre_classifier",
	activation:      "relu",
	classifier:      "classifier",

	transform:     "vocab_transform",
	transformNorm: "vocab_layer_norm",
	decoder:       "vocab_projector",
	decoderBias:   "vocab_projector",

	unused: []nn.UnusedTensors{positionIDs},
}

// mpnet is RoBERTa without token types, and with T5's position bias (Song et al., 2020, https://arxiv.org/abs/2004.09297).
func mpnet() family {
	f := roberta
	f.root = "mpnet"
	f.tokenTypes = false
	f.relativeBias = true

	f.query = "attention.attn.q"
	f.key = "attention.attn.k"
	f.value = "attention.attn.v"
	f.output = "attention.attn.o"
	f.attentionNorm = "attention.LayerNorm"
	f.attentionBottleneck = "attention"
	return f
}

// outputRole returns the role of the attention's output layer. PEFT matches module names by suffix, so the target
// "output.dense" selects both BERT's down projection and its attention.output.dense. To adapt the same layers as
// PEFT, the latter gets both roles.
func (f family) outputRole() nn.Role {
	if strings.HasSuffix(f.output, "."+f.down) {
		return nn.AttentionOutput | nn.Down
	}
	return nn.AttentionOutput
}
