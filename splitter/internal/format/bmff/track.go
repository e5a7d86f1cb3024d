package bmff

import (
	"bytes"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/frames"
)

// A Track is a track of an init segment that can be sent over RTP.
type Track struct {
	media.Track

	codec   rtp.Codec // for video
	sets    [][]byte  // parameter sets, in decoding order
	framing NALFraming

	timescale int64 // ticks per second in the file
	dtsOffset int64 // from the edit list, in ticks
}

// NewTrack returns a track that has no parameter sets and no timescale.
func NewTrack(t media.Track) *Track { return &Track{Track: t} }

// newTrack returns nil for an unsupported codec, and an error for an encrypted track.
func newTrack(trak *Trak) (t *Track, err error) {
	entry, framing, err := trak.Entries[0].Decode()
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		t = videoTrack(x)
	case *box.AudioSampleEntryBox:
		if track, ok := audioTrack(x); ok {
			t = NewTrack(track)
		}
	}
	if t == nil {
		return nil, err
	}
	edits, err := trak.Edits()
	if err != nil {
		return nil, err
	}
	t.framing, t.timescale, t.dtsOffset = framing, int64(trak.Timescale), edits[0].Delay-edits[0].MediaTime
	return t, nil
}

// NewNALTrack returns an H.264 or H.265 track, given the payload of its avcC or hvcC box. If record is empty or
// damaged, the parameter sets must come in band.
func NewNALTrack(c rtp.Codec, record []byte) *Track {
	entry, decode := box.NewVisualSampleEntryBox("avc1"), decodeAvcC
	if c == rtp.H265 {
		entry, decode = box.NewVisualSampleEntryBox("hvc1"), decodeHvcC
	}
	config, framing := decode(record)
	if config != nil {
		entry.AddChild(config)
	}
	t := videoTrack(entry)
	t.framing = framing
	return t
}

func videoTrack(x *box.VisualSampleEntryBox) *Track {
	nalCodec, sets := NALCodec(x), ParameterSets(x)
	if nalCodec == rtp.Other {
		return nil
	}
	var profileLevel []byte
	if c := x.AvcC; c != nil {
		profileLevel = []byte{c.AVCProfileIndication, c.ProfileCompatibility, c.AVCLevelIndication}
	}
	t := NewTrack(media.NALTrack(nalCodec, profileLevel, sets))
	t.codec, t.sets = nalCodec, sets
	return t
}

func audioTrack(x *box.AudioSampleEntryBox) (t media.Track, ok bool) {
	switch {
	case x.Type() == "Opus":
		return media.OpusTrack(audioentry.OpusMapping(x)), true
	case x.Dac3 != nil && x.Dac3.FSCod < 3: // 3 is reserved
		channels, _ := x.Dac3.ChannelInfo()
		return media.AudioTrack(media.AC3, x.Dac3.SamplingFrequency(), channels), true
	case x.Dec3 != nil && x.SampleRate > 0:
		return media.AudioTrack(media.EAC3, int(x.SampleRate), 0), true
	case x.Esds == nil || x.Esds.DecConfigDescriptor == nil:
		return t, false
	}
	switch d := x.Esds.DecConfigDescriptor; { // ISO/IEC 14496-1 §7.2.6.6
	case d.ObjectType == 0x69 || d.ObjectType == 0x6b:
		return media.AudioTrack(media.MPEGAudio, 0, 0), true
	case d.DecSpecificInfo != nil:
		return media.AACTrack(d.DecSpecificInfo.DecConfig)
	}
	return t, false
}

// payloadType returns the RTP payload type of the track with the given index in the SDP.
func payloadType(number int) int { return 96 + number }

// NewPacketizer returns a packetizer for the track, given its index in the SDP.
func (t *Track) NewPacketizer(number int) *frames.Packetizer {
	return &frames.Packetizer{Type: uint8(payloadType(number)), SSRC: uint32(number) + 1, Most: maxPayload}
}

// maxPayload is the RTP payload size that fits in the MTU of all common paths.
const maxPayload = 1400

// Timestamp converts a sample's time to an RTP timestamp.
func (t *Track) Timestamp(at time.Duration) uint32 { return uint32(rtp.Ticks(at, t.ClockRate)) }

// WriteFrame passes the RTP packets of a frame to emit.
func (t *Track) WriteFrame(w *frames.Packetizer, f *media.Frame, emit func(pkt []byte)) {
	ts := t.Timestamp(f.PTS)
	if t.Kind == media.Audio {
		w.WriteAudio(t.Codec, f.Data, ts, emit)
		return
	}
	units := t.appendNALUnits(make([][]byte, 0, 8), f.Data)
	for i, u := range units {
		w.WriteNAL(t.codec, u, ts, i == len(units)-1, emit)
	}
}

// appendNALUnits splits a video sample into NAL units. It inserts the parameter sets before a keyframe that lacks them.
func (t *Track) appendNALUnits(all [][]byte, data []byte) [][]byte {
	key, sets := false, false
	for u := range codec.NALUnits(t.framing.Normalize(data)) {
		key, sets = key || t.codec.IsRandomAccess(u), sets || t.codec.HasParameterSets(u)
		all = append(all, u)
	}
	if !key || sets {
		return all
	}
	if !codec.IsDelimiter(t.codec, all[0]) {
		return slices.Insert(all, 0, t.sets...)
	}
	// The access unit delimiter must stay first. Some encoders put the frame under its length, after a start code.
	if delimiter, rest, _ := bytes.Cut(all[0], []byte{0, 0, 1}); len(rest) > 0 {
		all = slices.Replace(all, 0, 1, bytes.TrimRight(delimiter, "\x00"), rest)
	}
	return slices.Insert(all, 1, t.sets...)
}
