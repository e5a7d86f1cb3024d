package cliptest

import "testing"

// Telephone is the former name of G711Tone.
//
// Deprecated: Use [G711Tone].
func Telephone(t testing.TB, packets int) *Clip { return G711Tone(t, packets) }

// Television is the former name of MPEG2Video.
//
// Deprecated: Use [MPEG2Video].
func Television(t testing.TB) *Clip { return MPEG2Video(t) }

// Transport is the former name of TransportStream.
//
// Deprecated: Use [TransportStream].
func Transport(t testing.TB, stream []byte) *Clip { return TransportStream(t, stream) }

// Recorder is the former name of DemuxSink.
//
// Deprecated: Use [DemuxSink].
type Recorder = DemuxSink
