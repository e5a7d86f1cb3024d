package bmff

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"weir/splitter/internal/format/audioentry"
	"weir/splitter/internal/format/codec"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
	"weir/splitter/frames"
)

// A Track is a track of an init segment that can be sent over RTP.
type Track struct {
	Type  string // "video" or "audio"
	About string // the value of a=rtpmap
	Fmtp  string
	Rate  int // RTP clock rate

	codec      rtp.Codec // for video
	sets       [][]byte  // parameter sets, in decoding order
	framing    NALFraming
	audioCodec frames.AudioCodec

	timescale int64 // ticks per second in the file
	dtsOffset int64 // from the edit list, in ticks
}

// newTrack returns nil for an unsupported codec, and an error for an encrypted track.
func newTrack(trak *Trak) (t *Track, err error) {
	entry, framing, err := trak.Entries[0].Decode()
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		t = videoTrack(x)
	case *box.AudioSampleEntryBox:
		t = audioTrack(x)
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
	t := &Track{Type: "video", Rate: 90000, codec: NALCodec(x), sets: ParameterSets(x)}
	switch t.codec {
	case rtp.H264:
		var profileLevel []byte
		if c := x.AvcC; c != nil {
			profileLevel = []byte{c.AVCProfileIndication, c.ProfileCompatibility, c.AVCLevelIndication}
		}
		t.About, t.Fmtp = "H264/90000", codec.H264Fmtp(profileLevel, t.sets)
	case rtp.H265:
		t.About, t.Fmtp = "H265/90000", codec.H265Fmtp(t.sets)
	default:
		return nil
	}
	return t
}

func audioTrack(x *box.AudioSampleEntryBox) *Track {
	t := &Track{Type: "audio"}
	switch {
	case x.Type() == "Opus":
		t.audioCodec, t.Rate = frames.Opus, 48000
		t.About, t.Fmtp = audioentry.OpusMapping(x).SDP()
	case x.Dac3 != nil && x.Dac3.FSCod < 3: // 3 is reserved
		channels, _ := x.Dac3.ChannelInfo()
		t.audioCodec, t.Rate = frames.AC3, x.Dac3.SamplingFrequency()
		t.About = fmt.Sprintf("AC3/%d/%d", t.Rate, channels)
	case x.Dec3 != nil && x.SampleRate > 0:
		t.audioCodec, t.Rate = frames.EAC3, int(x.SampleRate)
		t.About = fmt.Sprint("eac3/", t.Rate)
	case x.Esds != nil && x.Esds.DecConfigDescriptor != nil:
		return t.withESDS(x.Esds.DecConfigDescriptor)
	default:
		return nil
	}
	return t
}

// withESDS completes an AAC or MPEG audio track from its decoder configuration (ISO/IEC 14496-1 §7.2.6.6). It returns
// nil if the configuration is invalid.
func (t *Track) withESDS(d *box.DecoderConfigDescriptor) *Track {
	if d.ObjectType == 0x69 || d.ObjectType == 0x6b {
		t.audioCodec, t.Rate, t.About = frames.MPEG, 90000, "MPA/90000"
		return t
	}
	if d.DecSpecificInfo == nil {
		return nil
	}
	config, ok := codec.ParseAACConfig(d.DecSpecificInfo.DecConfig)
	if !ok {
		return nil
	}
	t.audioCodec, t.Rate = frames.AAC, config.SampleRate
	t.About = codec.AACRTPMap(config.SampleRate, codec.AACChannels(&config))
	t.Fmtp = codec.AACFmtp(d.DecSpecificInfo.DecConfig)
	return t
}

// payloadType returns the RTP payload type of the track with the given index in the SDP.
func payloadType(number int) int { return 96 + number }

// NewPacketizer returns a packetizer for the track, given its index in the SDP.
func (t *Track) NewPacketizer(number int) *frames.Packetizer {
	return &frames.Packetizer{Type: uint8(payloadType(number)), SSRC: uint32(number) + 1, Most: maxPayload}
}

// maxPayload is the RTP payload size that fits in the MTU of all common paths.
const maxPayload = 1400

// IsCompatible reports whether a player that was set up for track t can also play track o. Video parameter sets may
// differ, because they are sent in band.
func (t *Track) IsCompatible(o *Track) bool {
	return t.About == o.About && (t.Type == "video" || t.Fmtp == o.Fmtp)
}

// Timestamp converts a sample's time to an RTP timestamp.
func (t *Track) Timestamp(at time.Duration) uint32 { return uint32(rtp.Ticks(at, t.Rate)) }

// Packetize passes the RTP packets of a sample to emit.
func (t *Track) Packetize(w *frames.Packetizer, s *Sample, emit func(pkt []byte)) {
	ts := t.Timestamp(s.Shown)
	if t.Type == "audio" {
		w.WriteAudio(t.audioCodec, s.Data, ts, emit)
		return
	}
	units := t.nalUnits(s.Data)
	for i, u := range units {
		w.WriteNAL(t.codec, u, ts, i == len(units)-1, emit)
	}
}

// nalUnits splits a video sample into NAL units. It inserts the parameter sets before a keyframe that lacks them.
func (t *Track) nalUnits(data []byte) (all [][]byte) {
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
