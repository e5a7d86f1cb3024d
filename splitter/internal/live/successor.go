package live

import "weir/proxy"

// Successor returns where the feed must get its next source, or nil if it chooses that itself.
func (f *Feed) Successor() proxy.Successor {
	s := f.Neighbors.Successor
	if s != nil && (s.HasSuccessor() || f.IsSuccessorInput()) {
		return s
	}
	return nil
}

const successorInput = "successor"

// SuccessorKey returns the key of the input that has what the newest process shows at path.
func SuccessorKey(path string) StreamKey { return InputKey(path, successorInput) }

// IsSuccessorInput reports whether k is a SuccessorKey.
func (k StreamKey) IsSuccessorInput() bool { return k.Query == inputQuery+successorInput }

// UpstreamQuery returns the query with which the stream is requested.
func (k StreamKey) UpstreamQuery() string {
	if k.IsSuccessorInput() {
		return ""
	}
	return k.Query
}
