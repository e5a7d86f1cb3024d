package bmff

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/Eyevinn/mp4ff/hevc"
	box "github.com/Eyevinn/mp4ff/mp4"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
	"weir/splitter/frames"
)

// A Track is one that a flow can carry.
type Track struct {
	Type  string // "video" or "audio"
	About string // as rtpmap has it
	Fmtp  string
	Rate  int // ticks a second of RTP

	codec      rtp.Codec         // of pictures
	sets       [][]byte          // their parameter sets, in the order in which a decoder wants them
	audioCodec frames.AudioCodec // of sound

	id        uint32
	timescale int64 // ticks a second in the file
	dtsOffset int64 // is added to times in the file
}

// trackOf reads a sample entry. It is nil for what a flow does not carry, and an error for what is locked.
func parseSampleEntry(entry box.Box) (*Track, error) {
	switch x := entry.(type) {
	case *box.VisualSampleEntryBox:
		if x.Type() == "encv" {
			return nil, drmError("pictures", x.Sinf)
		}
		return videoTrack(x), nil
	case *box.AudioSampleEntryBox:
		if x.Type() == "enca" {
			return nil, drmError("sound", x.Sinf)
		}
		return audioTrack(x), nil
	}
	return nil, nil
}

// locked says that somebody sells the keys.
func drmError(kind string, config *box.SinfBox) error {
	scheme := "an unknown scheme"
	if config != nil && config.Schm != nil {
		scheme = config.Schm.SchemeType
	}
	return fmt.Errorf("the %s is protected by DRM (%s): only players with a licence can open that", kind, scheme)
}

func videoTrack(x *box.VisualSampleEntryBox) *Track {
	t := &Track{Type: "video", Rate: 90000, sets: ParameterSets(x)}
	text := func(sets [][]byte) string {
		var all []string
		for _, s := range sets {
			all = append(all, base64.StdEncoding.EncodeToString(s))
		}
		return strings.Join(all, ",")
	}
	switch {
	case x.AvcC != nil:
		t.codec, t.About = rtp.H264, "H264/90000"
		t.Fmtp = fmt.Sprintf("packetization-mode=1;profile-level-id=%02X%02X%02X", x.AvcC.AVCProfileIndication, x.AvcC.ProfileCompatibility, x.AvcC.AVCLevelIndication)
		if len(t.sets) > 0 {
			t.Fmtp += ";sprop-parameter-sets=" + text(t.sets)
		}
	case x.HvcC != nil:
		t.codec, t.About = rtp.H265, "H265/90000"
		var params []string
		for _, kind := range []struct {
			name string
			is   hevc.NaluType
		}{{"sprop-vps", hevc.NALU_VPS}, {"sprop-sps", hevc.NALU_SPS}, {"sprop-pps", hevc.NALU_PPS}} {
			if sets := x.HvcC.GetNalusForType(kind.is); len(sets) > 0 {
				params = append(params, kind.name+"="+text(sets))
			}
		}
		t.Fmtp = strings.Join(params, ";")
	default:
		return nil
	}
	return t
}

func audioTrack(x *box.AudioSampleEntryBox) *Track {
	t := &Track{Type: "audio"}
	switch {
	case x.Type() == "Opus":
		t.audioCodec, t.Rate, t.About = frames.Opus, 48000, "opus/48000/2"
	case x.Dac3 != nil && x.Dac3.FSCod < 3: // 3 is reserved
		channels, _ := x.Dac3.ChannelInfo()
		t.audioCodec, t.Rate = frames.AC3, x.Dac3.SamplingFrequency()
		t.About = fmt.Sprintf("AC3/%d/%d", t.Rate, channels)
	case x.Esds != nil && x.Esds.DecConfigDescriptor != nil:
		return t.withESDS(x.Esds.DecConfigDescriptor)
	default:
		return nil
	}
	return t
}

// elementary reads what is said of AAC and MPEG audio (ISO/IEC 14496-1 §7.2.6.6).
func (t *Track) withESDS(d *box.DecoderConfigDescriptor) *Track {
	if d.ObjectType == 0x69 || d.ObjectType == 0x6b {
		t.audioCodec, t.Rate, t.About = frames.MPEG, 90000, "MPA/90000"
		return t
	}
	var config mpeg4audio.AudioSpecificConfig
	if d.DecSpecificInfo == nil || config.Unmarshal(d.DecSpecificInfo.DecConfig) != nil || config.SampleRate <= 0 {
		return nil
	}
	t.audioCodec, t.Rate = frames.AAC, config.SampleRate
	t.About = fmt.Sprintf("MPEG4-GENERIC/%d/%d", t.Rate, config.ChannelCount)
	t.Fmtp = "streamtype=5;profile-level-id=1;mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3;config=" + hex.EncodeToString(d.DecSpecificInfo.DecConfig)
	return t
}

// payloadType is that of the track with a number in a description.
func payloadType(number int) int { return 96 + number }

// Writer makes packets of the track with a number in a description, which fit datagrams.
func (t *Track) NewPacketizer(number int) *frames.Packetizer {
	return &frames.Packetizer{Type: uint8(payloadType(number)), SSRC: uint32(number) + 1, Most: maxPayload}
}

// maxPayload is what fits a datagram on all usual ways, in bytes.
const maxPayload = 1400

// Like reports whether players of a track can go on with another one. Parameter sets may be others: they come with the pictures.
func (t *Track) IsCompatible(o *Track) bool {
	return t.About == o.About && (t.Type == "video" || t.Fmtp == o.Fmtp)
}

// Stamp is the time stamp of RTP for a time of the encoder's clock.
func (t *Track) Timestamp(at time.Duration) uint32 {
	rate := int64(t.Rate)
	return uint32(int64(at/time.Second)*rate + (int64(at%time.Second)*rate+int64(time.Second)/2)/int64(time.Second))
}

// Write gives the packets of a sample.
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

// units are those of a picture. A key frame has parameter sets before it.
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
		if k := frames.NALType(t.codec, all[0][0]); t.codec == rtp.H264 && k == 9 || t.codec == rtp.H265 && k == 35 {
			at = 1 // what says that a picture begins has to be first
		}
		return slices.Insert(all, at, t.sets...)
	}
	return all
}
