package families

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/tasks"
	"carillon/nn"
)

// Architecture builds the graph of a model in stages, so that fine-tuning methods and heads can be inserted between them.
type Architecture interface {
	// Describe returns the model's properties, such as its sizes and tensor names.
	Describe() nn.Traits
	// Embed returns the token embeddings [B, T, d] of ids (int32 [B, T]), without
	// position and type embeddings.
	Embed(p nn.Params, ids *Node) *Node
	// Hidden returns the last hidden states [B, T, d] of a sequence. An encoder-decoder model returns those of
	// its encoder.
	Hidden(p nn.Params, s nn.Sequence) *Node
	// Logits returns the language model head's output [..., V] for hidden states [..., d].
	Logits(p nn.Params, x *Node) *Node
}

// Classifier is an architecture with a classification head.
type Classifier interface {
	// Classes returns the class names of the base model's head, in the order of their IDs. A regression head has
	// one name, and a model without a classification head has none.
	Classes() []string
	// HeadTask returns the task_type of the base model's head, or "" if it is not a classification head.
	HeadTask() tasks.Task
	// Score returns the n outputs [B·E, n] of the classification head for the hidden states
	// x [B, T, d] of s.
	Score(p nn.Params, x *Node, s nn.Sequence, n int) *Node
}

// HeadTransform is an architecture whose head for token classification has a hidden layer.
type HeadTransform interface {
	// Transform returns the input [B, T, d] of the output layer for hidden states x [B, T, d].
	Transform(p nn.Params, x *Node) *Node
}

// EncoderDecoder is an architecture with an encoder and a decoder.
type EncoderDecoder interface {
	// Decode returns the decoder's hidden states [B, Td, d] for the tokens of target.
	// memory [B, T, d] is the encoder's output for source.
	Decode(p nn.Params, target, source nn.Sequence, memory *Node) *Node
}
