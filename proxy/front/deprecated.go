package front

// Writer is the former name of ForwardingProxy.
//
// Deprecated: Use [ForwardingProxy].
type Writer = ForwardingProxy

// Succeed is the former name of HandOver.
//
// Deprecated: Use [Front.HandOver].
func (f *Front) Succeed() { f.HandOver() }
