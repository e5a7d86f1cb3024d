package derive

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// ffmpeg gets the original as Matroska (RFC 9559), which can hold all the codecs, gives each frame its time, and is
// demuxed without looking ahead.

// An inputFormat is what a process must know of its frames in advance.
type inputFormat struct {
	codecID, codecPrivate string
	rate, channels        int
	bits                  int    // per sample, if that is fixed
	waveFormat            uint16 // see media.RawAudio
}

var g711WaveFormats = map[media.Codec]uint16{media.Alaw: 6, media.Mulaw: 7}

func canConvert(t *media.Track) bool {
	return !t.IsSidecar && (media.RawAudioOf(t) != nil || frames.AudioParamsOf(t) != nil)
}

// formatOf returns the format and the exact duration of a frame, or 0 if it is invalid.
func formatOf(t *media.Track, f *media.Frame) (inputFormat, time.Duration) {
	if raw := media.RawAudioOf(t); raw != nil {
		return rawFormat(raw), f.Duration
	}
	switch a := f.Audio; a.Codec {
	case media.AAC:
		return inputFormat{
			codecID: "A_AAC", codecPrivate: string(a.Config), rate: a.AAC.SampleRate, channels: a.Channels,
		}, f.Duration
	case media.Opus: // RFC 7845 §5.1
		head := append([]byte("OpusHead"), 1, byte(a.Channels), 0, 0, 0x80, 0xbb, 0, 0, 0, 0)
		head = append(append(head, codec.OpusMapping(a.Config).Family()), a.Config...)
		return inputFormat{codecID: "A_OPUS", codecPrivate: string(head), rate: 48000, channels: a.Channels}, f.Duration
	case media.Alaw, media.Mulaw:
		raw := media.RawAudio{Rate: t.ClockRate, Channels: a.Channels, Bits: 8, WaveFormat: g711WaveFormats[a.Codec]}
		return rawFormat(&raw), f.Duration
	case media.MPEGAudio:
		if h, ok := frames.MPEGHeader(f.Data); ok {
			format := inputFormat{codecID: "A_MPEG/L" + strconv.Itoa(h.Layer), rate: h.Rate, channels: h.Channels}
			return format, media.Time(int64(h.Samples), h.Rate)
		}
	case media.AC3, media.EAC3:
		if h, ok := codec.ParseAC3(f.Data); ok {
			return inputFormat{codecID: "A_" + string(a.Codec), rate: h.Rate, channels: h.Channels()}, f.Duration
		}
	}
	return inputFormat{}, 0
}

func rawFormat(r *media.RawAudio) inputFormat {
	f := inputFormat{codecID: "A_MS/ACM", rate: r.Rate, channels: r.Channels, bits: r.Bits, waveFormat: r.WaveFormat}
	if r.WaveFormat == 0 {
		f.codecID = "A_PCM/INT/BIG"
	}
	return f
}

// private returns the value of CodecPrivate.
func (f *inputFormat) private() []byte {
	if f.waveFormat == 0 {
		return []byte(f.codecPrivate)
	}
	le := binary.LittleEndian
	b := le.AppendUint16(le.AppendUint16(nil, f.waveFormat), uint16(f.channels))
	b = le.AppendUint32(le.AppendUint32(b, uint32(f.rate)), uint32(f.rate*f.channels*f.bits/8))
	return append(b, byte(f.channels), 0, byte(f.bits), 0, 0, 0)
}

// The IDs of Matroska elements.
const (
	idEBML, idDocType                     = "\x1a\x45\xdf\xa3", "\x42\x82"
	idSegment, unknownSize                = "\x18\x53\x80\x67", "\xff"
	idInfo, idTimestampScale              = "\x15\x49\xa9\x66", "\x2a\xd7\xb1"
	idTracks, idTrackEntry                = "\x16\x54\xae\x6b", "\xae"
	idTrackNumber, idTrackType            = "\xd7", "\x83"
	idCodecID, idCodecPrivate             = "\x86", "\x63\xa2"
	idAudio, idSamplingFrequency          = "\xe1", "\xb5"
	idChannels, idBitDepth                = "\x9f", "\x62\x64"
	idCluster, idTimestamp, idSimpleBlock = "\x1f\x43\xb6\x75", "\xe7", "\xa3"
)

func element(id string, content ...[]byte) []byte {
	body := slices.Concat(content...)
	return append(binary.BigEndian.AppendUint32([]byte(id), 1<<28|uint32(len(body))), body...)
}

func number(id string, n uint64) []byte { return element(id, binary.BigEndian.AppendUint64(nil, n)) }

// header returns what precedes the first frame.
func (f *inputFormat) header() []byte {
	const audioType = 2
	audio := element(idAudio, number(idSamplingFrequency, math.Float64bits(float64(f.rate))),
		number(idChannels, uint64(f.channels)), number(idBitDepth, uint64(f.bits)))
	track := element(idTrackEntry, number(idTrackNumber, 1), number(idTrackType, audioType),
		element(idCodecID, []byte(f.codecID)), element(idCodecPrivate, f.private()), audio)
	return slices.Concat(element(idEBML, element(idDocType, []byte("matroska"))), []byte(idSegment+unknownSize),
		element(idInfo, number(idTimestampScale, uint64(time.Microsecond))), element(idTracks, track))
}

// appendFrame appends a cluster with one frame.
func appendFrame(b, data []byte, at time.Duration) []byte {
	block := element(idSimpleBlock, []byte{0x81, 0, 0, 0x80}, data) // a keyframe of track 1, at the cluster's time
	return append(b, element(idCluster, number(idTimestamp, uint64(at.Microseconds())), block)...)
}
