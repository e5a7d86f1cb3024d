// Package audioentry builds the audio sample entries of MP4 (ISO/IEC 14496-12 §12.2.3), for live streams and VOD.
package audioentry

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// An Entry is an audio sample entry.
type Entry struct{ *box.AudioSampleEntryBox }

// newEntry returns an entry that ends with the box config. Its rate field has 16 bits, so higher rates are written
// as 0; decoders use the codec configuration.
func newEntry(typ string, channels, rate int, config box.Box) Entry {
	if rate > 0xffff {
		rate = 0
	}
	return Entry{box.CreateAudioSampleEntryBox(typ, uint16(channels), 16, uint16(rate), config)}
}

// Bytes returns the encoded box.
func (e Entry) Bytes() []byte {
	var b bytes.Buffer
	e.Encode(&b) //nolint:errcheck // writing to a buffer cannot fail
	return b.Bytes()
}

// AAC returns the entry for a valid AudioSpecificConfig. It declares a standard layout in place of a
// program_config_element, which the samples must then carry; see codec.ADTSConfig.WithPCE.
func AAC(config []byte, rate int) Entry {
	if a, _ := codec.ADTSOf(config); a.HasPCE() {
		config = a.Standard().Config()
	}
	c, _ := codec.ParseAACConfig(config)
	return newEntry("mp4a", codec.AACChannels(&c), rate, box.CreateEsdsBox(config))
}

// MPEG returns the entry for MPEG audio. Sample rates below 32 kHz have the MPEG-2 object type (ISO/IEC
// 14496-1 §7.2.6.6).
func MPEG(h *frames.AudioHeader) Entry {
	esds := box.CreateEsdsBox(nil)
	d := esds.DecConfigDescriptor
	if d.ObjectType, d.DecSpecificInfo = 0x6b, nil; h.Rate < 32000 {
		d.ObjectType = 0x69
	}
	return newEntry("mp4a", h.Channels, h.Rate, esds)
}

// MPEG4 returns the entry for another object type (ISO/IEC 14496-1 §7.2.6). Unlike mp4ff, it takes a configuration of
// more than 127 bytes.
func MPEG4(objectType byte, config []byte, rate, channels int) Entry {
	const esTag, decoderTag, configTag, audioStream = 3, 4, 5, 0x15
	descriptor := func(tag byte, fields, child []byte) []byte {
		n := len(fields) + len(child)
		return slices.Concat([]byte{tag, 0x80 | byte(n>>14), 0x80 | byte(n>>7), byte(n) & 0x7f}, fields, child)
	}
	if config != nil {
		config = descriptor(configTag, config, nil)
	}
	decoder := descriptor(decoderTag, []byte{objectType, audioStream, 12: 0}, config)
	esds := append([]byte{0, 0, 0, 0}, descriptor(esTag, []byte{0, 1, 0}, decoder)...)
	e := newEntry("mp4a", channels, rate, nil)
	e.Children = append(e.Children, box.CreateUnknownBox("esds", uint64(8+len(esds)), esds)) // AddChild would panic
	return e
}

// DTS returns the entry for DTS, as ffmpeg writes it.
func DTS(rate, channels int) Entry { return MPEG4(0xa9, nil, rate, channels) }

// PCM returns the QuickTime entry of the given type.
func PCM(typ string, bits, rate, channels int) Entry {
	e := newEntry(typ, channels, rate, nil)
	e.SampleSize = uint16(bits)
	return e
}

// The QuickTime types of raw audio. A WAVE format tag completes the last.
const unsignedPCM, signedPCM, wavePrefix = "raw ", "twos", "ms"

// Raw returns the QuickTime entry for audio that is kept only to be converted.
func Raw(r *media.RawAudio) Entry {
	typ := signedPCM
	if r.WaveFormat != 0 {
		typ = string(binary.BigEndian.AppendUint16([]byte(wavePrefix), r.WaveFormat))
	} else if r.Bits == 8 {
		typ = unsignedPCM
	}
	return PCM(typ, r.Bits, r.Rate, r.Channels)
}

// IsRaw reports whether an encoded entry is a result of Raw.
func IsRaw(entry []byte) bool {
	if len(entry) < 8 {
		return false
	}
	typ := string(entry[4:8])
	return typ == unsignedPCM || typ == signedPCM || strings.HasPrefix(typ, wavePrefix)
}

// Opus returns the entry for Opus ("Encapsulation of Opus in ISO Base Media File Format" §4.3.2).
func Opus(m codec.OpusMapping) Entry {
	d := &box.DopsBox{OutputChannelCount: byte(m.Channels()), PreSkip: 312, InputSampleRate: 48000}
	if m != nil {
		d.ChannelMappingFamily, d.StreamCount, d.CoupledCount, d.ChannelMapping = m.Family(), m[0], m[1], m[2:]
	}
	return newEntry("Opus", m.Channels(), 48000, d)
}

// OpusMapping returns the channel mapping of a sample entry, or nil unless that is Opus with several streams.
func OpusMapping(x *box.AudioSampleEntryBox) codec.OpusMapping {
	for _, child := range x.Children {
		if d, ok := child.(*box.DopsBox); ok && d.StreamCount > 1 && len(d.ChannelMapping) > 0 {
			return slices.Concat([]byte{d.StreamCount, d.CoupledCount}, d.ChannelMapping)
		}
	}
	return nil
}

// FLAC returns the entry for FLAC, given the body of its STREAMINFO block.
func FLAC(streamInfo []byte, rate, channels int) Entry {
	block := box.FLACMetadataBlock{LastMetadataBlockFlag: true, Length: uint32(len(streamInfo)), BlockData: streamInfo}
	return newEntry("fLaC", channels, rate, &box.DfLaBox{MetadataBlocks: []box.FLACMetadataBlock{block}})
}

// AC3 returns the entry for AC-3 or E-AC-3 (ETSI TS 102 366 annex F), given a valid frame with all its substreams.
func AC3(frame []byte) Entry {
	first, _ := codec.ParseAC3(frame)
	if !first.IsEnhanced() {
		return newEntry("ac-3", first.Channels(), first.Rate, &box.Dac3Box{
			FSCod: first.Fscod, BSID: first.Bsid, BSMod: first.Bsmod, ACMod: first.Acmod, LFEOn: first.Lfeon,
			BitRateCode: first.Frmsizecod >> 1,
		})
	}
	const maxSubstreams = 8
	d := &box.Dec3Box{DataRate: uint16(min(8*len(frame)*first.Rate/first.Samples/1000, 1<<13-1))}
	for h, ok := first, true; ok && h.Size <= len(frame); h, ok = codec.ParseAC3(frame) {
		if n := len(d.EC3Subs); h.IsDependent && n > 0 {
			s := &d.EC3Subs[n-1]
			s.NumDepSub = min(s.NumDepSub+1, maxSubstreams)
			s.ChanLoc |= bits.Reverse16(h.Chanmap)>>5&0xff | h.Chanmap&2<<7 // from Lc/Rc to Cvh, and LFE2
		} else if n < maxSubstreams {
			d.EC3Subs = append(d.EC3Subs, box.EC3Sub{FSCod: h.Fscod, BSID: h.Bsid, ACMod: h.Acmod, LFEOn: h.Lfeon})
		}
		frame = frame[h.Size:]
	}
	d.NumIndSub = uint16(len(d.EC3Subs) - 1)
	return newEntry("ec-3", first.Channels(), first.Rate, d)
}
