package media

// PlainSink has the methods of a frames.Sink that keeps its tracks, needs durations and holds no frames back.
type PlainSink struct{}

// AddTracks implements frames.Sink.
func (PlainSink) AddTracks([]Track) []Track { return nil }

// IsEager implements frames.Sink.
func (PlainSink) IsEager() bool { return false }

// TakesPromises implements frames.Sink.
func (PlainSink) TakesPromises() bool { return false }

// FlushFrames implements frames.Sink.
func (PlainSink) FlushFrames() {}

// Finish implements frames.Sink.
func (PlainSink) Finish() {}
