// Package nn holds the layers of the models, and the hooks through which a fine-tuning
// method changes a model.
//
// # Shapes
//
// In the comments, B is the batch size, T the number of tokens in a row, d the hidden size, and V the size of the
// vocabulary. A row holds up to E texts (Sequence). H is the number of query heads, KV the number of key-value heads, and hd the
// dimension of a head.
//
// # How a graph gets its parameters
//
// A model is a function that builds a graph. It asks Params for each parameter by its
// Hugging Face name, shape and initial value. So the graph itself is the list of the
// model's parameters. Package model first builds the graph once, only to find them.
//
// # Units
//
// A model is compiled in pieces, called units (see Blocks and UnitBuilder). Each transformer block is a unit. The
// layers before, between and after the stacks of blocks form the other units. Blocks of equal shape share one
// compiled program, so a deep model compiles as quickly as a shallow one. For this to work, a block may use only
// its inputs, its own parameters, and nodes that are computed from the batch alone.
//
// # How a method changes a model
//
// Layers call the method at fixed places: for each linear layer (Linears) and embedding
// table (Embeddings), before the first block (Inputs), for more keys and values of each
// attention (KeysValues), and where a sublayer's output is added to the residual stream
// (Residuals). A Method implements the interfaces that it needs; elsewhere the model
// stays as it is.
//
// # Randomness
//
// No random state is stored. Initial values, dropout masks and noise are functions of a
// rng.Key and an index. Graphs compute the same random numbers as package rng does on
// the host, with uint32 operations.
//
// # Failure
//
// Code that builds graphs panics with an error when shapes do not fit, as GoMLX does.
// Only package model recovers, and returns the error.
package nn
