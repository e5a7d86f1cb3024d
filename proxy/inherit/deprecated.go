package inherit

// Estate is the former name of State.
//
// Deprecated: Use [State].
type Estate = State

// Heir is the former name of Successor.
//
// Deprecated: Use [Successor].
type Heir = Successor

// Inherits is the former name of IsSuccessor.
//
// Deprecated: Use [State.IsSuccessor].
func (s *State) Inherits() bool { return s.IsSuccessor() }

// Note is the former name of DecodeNote.
//
// Deprecated: Use [State.DecodeNote].
func (s *State) Note(v any) error { return s.DecodeNote(v) }

// Serving is the former name of ReportReady.
//
// Deprecated: Use [State.ReportReady].
func (s *State) Serving(err error) { s.ReportReady(err) }

// Settle is the former name of CloseUnused.
//
// Deprecated: Use [State.CloseUnused].
func (s *State) Settle() { s.CloseUnused() }

// End is the former name of Terminate.
//
// Deprecated: Use [Successor.Terminate].
func (s *Successor) End() { s.Terminate() }
