package media

import "time"

// A RawAudio describes PCM, G.722 or G.726, whose RTP payloads are just samples (RFC 3551 §4.3). Players of HLS and
// DASH get such audio only as a derived track.
type RawAudio struct {
	Rate, Channels int
	Bits           int    // per sample
	WaveFormat     uint16 // the tag in WAVEFORMATEX, or 0 for big-endian PCM
	Silence        byte   // repeated, it decodes to almost nothing

	isLSBFirst bool // G.726 as in RFC 3551 §4.5.4; containers have the order of AAL2
}

const g722 Codec = "G722"

var rawCodecs = map[Codec]RawAudio{
	"L8": {Bits: 8, Silence: 0x80}, "L16": {Bits: 16}, "L24": {Bits: 24},
	g722:      {Bits: 4, WaveFormat: 0x28f, Silence: 0xfa},
	"G726-16": g726(2, true), "AAL2-G726-16": g726(2, false),
	"G726-24": g726(3, true), "AAL2-G726-24": g726(3, false),
	"G726-32": g726(4, true), "AAL2-G726-32": g726(4, false),
	"G726-40": g726(5, true), "AAL2-G726-40": g726(5, false),
}

func g726(bits int, isLSBFirst bool) RawAudio {
	r := RawAudio{Bits: bits, WaveFormat: 0x45, Silence: 0xff, isLSBFirst: isLSBFirst}
	if bits == 2 { // it has no code for zero, so the smallest steps alternate
		r.Silence = 0x33
	}
	return r
}

// RawAudioOf returns nil if a track has another codec, or an implausible rate or number of channels.
func RawAudioOf(t *Track) *RawAudio {
	r, ok := rawCodecs[t.Codec]
	isPlausible := t.ClockRate >= 8000 && t.ClockRate <= 192000 && t.Channels <= 8
	if !ok || !isPlausible || t.Kind != Audio {
		return nil
	}
	r.Rate, r.Channels = t.ClockRate, max(1, t.Channels)
	if t.Codec == g722 { // its RTP clock has half the rate (RFC 3551 §4.5.2)
		r.Rate = 16000
	}
	return new(r)
}

// Duration returns that of a payload.
func (r *RawAudio) Duration(payload []byte) time.Duration {
	return Time(int64(8*len(payload)/r.Bits/r.Channels), r.Rate)
}

// Frame returns the samples of a payload in the bit order of containers. The result may be the payload itself.
func (r *RawAudio) Frame(payload []byte) []byte {
	if !r.isLSBFirst {
		return payload
	}
	out := make([]byte, len(payload))
	for from := range 8 * len(payload) / r.Bits * r.Bits {
		to := from - from%r.Bits + r.Bits - 1 - from%r.Bits
		out[to/8] |= payload[from/8] >> (from % 8) & 1 << (7 - to%8)
	}
	return out
}
