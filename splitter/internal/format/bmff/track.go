package bmff

import (
	"encoding/binary"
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
	audioCodec frames.AudioCodec

	id        uint32
	timescale int64 // ticks per second in the file
	dtsOffset int64 // from the edit list, in ticks
}

// parseSampleEntry returns the track for a sample entry. It returns nil for an unsupported codec, and an error for an
// encrypted track.
func parseSampleEntry(entry box.Box) (*Track, error) {
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		if x.Type() == "encv" {
			return nil, drmError("video", x.Sinf)
		}
		return videoTrack(x), nil
	case *box.AudioSampleEntryBox:
		if x.Type() == "enca" {
			return nil, drmError("audio", x.Sinf)
		}
		return audioTrack(x), nil
	}
	return nil, nil
}

// drmError returns the error for a track with an encrypted sample entry.
func drmError(kind string, config *box.SinfBox) error {
	scheme := "an unknown scheme"
	if config != nil && config.Schm != nil {
		scheme = config.Schm.SchemeType
	}
	return fmt.Errorf("the %s is protected by DRM (%s), which is not supported", kind, scheme)
}

func videoTrack(x *box.VisualSampleEntryBox) *Track {
	t := &Track{Type: "video", Rate: 90000, sets: ParameterSets(x)}
	switch {
	case x.AvcC != nil:
		profileLevel := []byte{x.AvcC.AVCProfileIndication, x.AvcC.ProfileCompatibility, x.AvcC.AVCLevelIndication}
		t.codec, t.About, t.Fmtp = rtp.H264, "H264/90000", codec.H264Fmtp(profileLevel, t.sets)
	case x.HvcC != nil:
		t.codec, t.About, t.Fmtp = rtp.H265, "H265/90000", codec.H265Fmtp(t.sets)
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
	t.About = codec.AACRTPMap(config.SampleRate, config.ChannelCount)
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
	for len(data) > 4 {
		n := binary.BigEndian.Uint32(data)
		if data = data[4:]; n == 0 || uint64(n) > uint64(len(data)) {
			break
		}
		u := data[:n]
		data = data[n:]
		key, sets = key || t.codec.IsRandomAccess(u), sets || t.codec.HasParameterSets(u)
		all = append(all, u)
	}
	if key && !sets {
		at := 0
		if codec.IsDelimiter(t.codec, all[0]) {
			at = 1 // the access unit delimiter must stay first
		}
		return slices.Insert(all, at, t.sets...)
	}
	return all
}
