package nn

// Role says what a module does in its model, whatever the family calls it. A fused projection has several roles, in the order
// of its outputs: Query|Key|Value, or Gate|Up. Modules that no method or exporter asks about have none.
type Role uint32

// The roles of modules.
const (
	Query Role = 1 << iota
	Key
	Value
	AttentionOutput
	Gate
	Up
	Down
	QueryNorm
	KeyNorm
	AttentionNorm       // the norm before attention
	PostAttentionNorm   // the norm of the attention's output, before the residual sum
	FeedForwardNorm     // the norm before the feed-forward sublayer
	PostFeedForwardNorm // the norm of the feed-forward output, before the residual sum
	FinalNorm
	TokenEmbeddings
	LMHead
)

// Has reports whether r includes one of the roles.
func (r Role) Has(roles Role) bool { return r&roles != 0 }

// As returns the module with a role, which its parameters and Linear then carry.
func (p Params) As(role Role) Params {
	p.role = role
	return p
}
