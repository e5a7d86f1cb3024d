package bmff

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/Eyevinn/mp4ff/avc"
	"github.com/Eyevinn/mp4ff/bits"
	"github.com/Eyevinn/mp4ff/hevc"
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A SampleEntry is an undecoded entry of a stsd box.
type SampleEntry struct {
	raw     Box
	isVideo bool
}

// Bytes returns a copy of the box.
func (e SampleEntry) Bytes() []byte {
	size := binary.BigEndian.AppendUint32(nil, uint32(8+len(e.raw.Payload)))
	return slices.Concat(size, []byte(e.raw.Type), e.raw.Payload)
}

// PCMFrameSize returns the bytes of one sample in all channels of QuickTime's PCM or G.711.
func (e SampleEntry) PCMFrameSize() uint32 {
	x := decodeAudioEntry(e.raw)
	widths := map[string]uint16{"alaw": 1, "ulaw": 1, "in24": 3, "in32": 4, "fl32": 4, "fl64": 8}
	return uint32(x.ChannelCount) * uint32(cmp.Or(widths[e.raw.Type], x.SampleSize/8))
}

// Type returns the type of the entry in the file.
func (e SampleEntry) Type() string { return e.raw.Type }

// maxSampleEntries bounds the entries that are read from a stsd box.
const maxSampleEntries = 256

func readSampleEntries(stsd []byte, isVideo bool) (all []SampleEntry) {
	for x := range boxes(stsd[min(8, len(stsd)):]) {
		if all = append(all, SampleEntry{x, isVideo}); len(all) == maxSampleEntries {
			break
		}
	}
	return all
}

// maxEntryChildren bounds the child boxes that are read from one list in a sample entry.
const maxEntryChildren = 64

// entryChildren returns the first boxes in b, up to maxEntryChildren.
func entryChildren(b []byte) (all []Box) {
	for x := range boxes(b) {
		if all = append(all, x); len(all) == maxEntryChildren {
			break
		}
	}
	return all
}

// Sizes in bytes of the fields of a sample entry, before its child boxes.
const (
	visualFieldsSize = 78
	audioFieldsSize  = 28
)

// Decode returns the entry as a *box.VisualSampleEntryBox or a *box.AudioSampleEntryBox, in the form that browsers
// expect, whatever its form in the file. Damaged child boxes are repaired or omitted. H.264 and H.265 samples match the
// result once they have passed through framing. Decode fails only for an encrypted track.
func (e SampleEntry) Decode() (entry box.Box, framing NALFraming, err error) {
	switch {
	case e.raw.Type == "encv", e.raw.Type == "drmi":
		return nil, 0, e.drmError("video", visualFieldsSize)
	case e.raw.Type == "enca", e.raw.Type == "drms":
		return nil, 0, e.drmError("audio", audioFieldsSize)
	case e.isVideo:
		entry, framing = decodeVisualEntry(e.raw)
		return entry, framing, nil
	}
	return decodeAudioEntry(e.raw), 0, nil
}

func (e SampleEntry) drmError(kind string, fieldsSize int) error {
	_, children := cutFields(e.raw.Payload, fieldsSize)
	schm := readFullBox(Find(children, "sinf", "schm"))
	return fmt.Errorf("the %s is protected by DRM (%s), which is not supported", kind,
		cmp.Or(printable(string(schm.bytes(4))), "an unknown scheme"))
}

// cutFields returns a copy of the first size bytes of a payload, padded with zeros, and the bytes after them.
func cutFields(payload []byte, size int) (fields, rest []byte) {
	fields = make([]byte, size)
	return fields, payload[copy(fields, payload):]
}

// decodeBox decodes a box with mp4ff. It returns nil if that fails.
func decodeBox(typ string, payload []byte) box.Box {
	b := slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(8+len(payload))), []byte(typ), payload)
	x, err := box.DecodeBoxSR(0, bits.NewFixedSliceReader(b))
	if err != nil {
		return nil
	}
	return x
}

// decodedChildren lists the children of a sample entry that are decoded. The others are copied, because mp4ff trusts
// the entry counts of some boxes.
var decodedChildren = []string{
	"av1C", "vpcC", "colr", "pasp", "clap", "btrt", "SmDm", "CoLL", "esds", "dac3", "dec3", "dOps", "dfLa",
}

// decodeChild decodes a child of a sample entry. It returns nil if the box is damaged.
func decodeChild(x Box) box.Box {
	if !slices.Contains(decodedChildren, x.Type) {
		return box.CreateUnknownBox(x.Type, uint64(8+len(x.Payload)), x.Payload)
	}
	if x.Type == "colr" && len(x.Payload) == 10 { // some Android cameras omit the last byte of nclx
		return decodeBox(x.Type, append(slices.Clip(x.Payload), 0))
	}
	return decodeBox(x.Type, x.Payload)
}

// standardTypes maps other names of supported codecs, from Dolby Vision and QuickTime, to their usual sample entry.
var standardTypes = map[string]string{
	"avc2": "avc1", "avc4": "avc3", "dva1": "avc1", "dvav": "avc3", "H264": "avc1", "h264": "avc1",
	"dvh1": "hvc1", "dvhe": "hev1", "dav1": "av01",
	".mp2": "mp4a", ".mp3": "mp4a", "mp3 ": "mp4a", "ms\x00U": "mp4a", "ms\x00P": "mp4a", "sac3": "ac-3",
}

func decodeVisualEntry(x Box) (entry *box.VisualSampleEntryBox, framing NALFraming) {
	const nameLength = 42 // offset of the length of the compressor name
	fields, children := cutFields(x.Payload, visualFieldsSize)
	if fields[nameLength] > 31 {
		fields[nameLength] = 0
	}
	entry = decodeBox("avc1", fields).(*box.VisualSampleEntryBox)
	entry.SetType(cmp.Or(standardTypes[x.Type], x.Type))
	for _, child := range entryChildren(children) {
		var decoded box.Box
		switch child.Type {
		case "avcC":
			decoded, framing = decodeAvcC(child.Payload)
			if entry.Type() != "avc3" && decoded != nil {
				entry.SetType("avc1")
			}
		case "hvcC":
			decoded, framing = decodeHvcC(child.Payload)
		default:
			decoded = decodeChild(child)
		}
		if decoded != nil {
			entry.AddChild(decoded)
		}
	}
	if NALCodec(entry) == rtp.Other {
		return entry, 0
	}
	return entry, cmp.Or(framing, AnnexB)
}

// decodeAvcC decodes an avcC box as if it declared four-byte NAL lengths, and returns the actual framing. Some writers
// put Annex B parameter sets in place of the record.
func decodeAvcC(record []byte) (box.Box, NALFraming) {
	if len(record) < 7 || record[0] != 1 {
		config, _ := NewConfigBox(rtp.H264, rtp.H264.UpdateParameterSets(nil, bytes.TrimLeft(record, "\x00\x01")))
		return config, AnnexB
	}
	framing := NALFraming(record[4]&3 + 1)
	record = bytes.Clone(record)
	record[4] |= 3
	config, err := avc.DecodeAVCDecConfRec(record)
	if err != nil && config.SPSnalus == nil {
		return nil, framing
	}
	config.NoTrailingInfo = config.NoTrailingInfo || err != nil // the optional fields at the end are often garbage
	return &box.AvcCBox{DecConfRec: config}, framing
}

// decodeHvcC is like decodeAvcC for an hvcC box.
func decodeHvcC(record []byte) (box.Box, NALFraming) {
	if len(record) < 23 || record[0] == 0 && record[1] == 0 {
		config, _ := NewConfigBox(rtp.H265, rtp.H265.UpdateParameterSets(nil, bytes.TrimLeft(record, "\x00\x01")))
		return config, AnnexB
	}
	framing := NALFraming(record[21]&3 + 1)
	record = bytes.Clone(record)
	record[0], record[21] = 1, record[21]|3 // early writers used version 0
	return decodeBox("hvcC", record), framing
}

// NewConfigBox returns an avcC or hvcC box with the given parameter sets.
func NewConfigBox(c rtp.Codec, sets [][]byte) (config box.Box, err error) {
	p, err := media.ParseVideoParams(c, sets)
	switch {
	case err != nil:
	case c == rtp.H265:
		config, err = box.CreateHvcC(p.SetsOfType(32), p.SetsOfType(33), p.SetsOfType(34), true, true, true, true)
	default:
		config, err = box.CreateAvcC(p.SetsOfType(7), p.SetsOfType(8), true)
	}
	if err != nil {
		return nil, err
	}
	return config, nil
}

// NALCodec returns rtp.H264 or rtp.H265 for a sample entry with that codec, and rtp.Other for all others.
func NALCodec(x *box.VisualSampleEntryBox) rtp.Codec {
	switch typ := x.Type(); {
	case typ == "avc1", typ == "avc3":
		return rtp.H264
	case typ == "hvc1", typ == "hev1", x.HvcC != nil:
		return rtp.H265
	}
	return rtp.Other
}

// ParameterSets returns copies of the H.264 or H.265 parameter sets of a sample entry, in decoding order.
func ParameterSets(x *box.VisualSampleEntryBox) (sets [][]byte) {
	switch {
	case x.AvcC != nil:
		sets = slices.Concat(x.AvcC.SPSnalus, x.AvcC.PPSnalus)
	case x.HvcC != nil:
		for _, typ := range []hevc.NaluType{hevc.NALU_VPS, hevc.NALU_SPS, hevc.NALU_PPS} {
			sets = append(sets, x.HvcC.GetNalusForType(typ)...)
		}
	}
	for i := range sets {
		sets[i] = bytes.Clone(sets[i])
	}
	return slices.DeleteFunc(sets, func(set []byte) bool { return len(set) == 0 })
}

// decodeAudioEntry also converts QuickTime's sound descriptions of versions 1 and 2. They have more fields, and wrap
// the decoder configuration in a wave box.
func decodeAudioEntry(x Box) *box.AudioSampleEntryBox {
	fields, children := cutFields(x.Payload, audioFieldsSize)
	entry := decodeBox("mp4a", fields).(*box.AudioSampleEntryBox)
	entry.SetType(cmp.Or(standardTypes[x.Type], x.Type))
	version, r := fields[9], boxFieldReader{data: children}
	isQuickTime := version == 2 || version == 1 && !startsWithBox(children) // ISO has a version 1 without more fields
	if isQuickTime && version == 1 {
		r.bytes(16)
	} else if isQuickTime {
		r.uint32()
		entry.SampleRate, entry.SampleSize = 0, 16 // a rate over 16 bits is left to the decoder configuration
		if rate := math.Float64frombits(uint64(r.int64())); rate > 0 && rate <= math.MaxUint16 {
			entry.SampleRate = uint16(rate)
		}
		entry.ChannelCount = uint16(r.uint32())
		r.bytes(20)
	}
	wave := Find(r.data, "wave")
	for _, child := range slices.Concat(entryChildren(r.data), entryChildren(wave)) {
		isConfig := slices.Contains(decodedChildren, child.Type) && child.Type != "btrt"
		if !isConfig && (isQuickTime || wave != nil) {
			continue
		}
		if decoded := decodeChild(child); decoded != nil {
			entry.AddChild(decoded)
		} else if child.Type == "esds" {
			entry.AddChild(newEsds(salvageEsds(child.Payload)))
		}
	}
	if entry.Type() == "mp4a" && x.Type != "mp4a" && entry.Esds == nil {
		entry.AddChild(newEsds(0x6b, nil)) // MPEG audio
	}
	return entry
}

// startsWithBox reports whether b starts with a plausible box header.
func startsWithBox(b []byte) bool {
	if len(b) < 8 {
		return false
	}
	typ, size, _ := ParseHeader(b, 0)
	return size >= 8 && size <= int64(len(b)) && IsBoxType(typ)
}

// IsFirstBoxType reports whether MP4 files commonly start with a box of this type.
func IsFirstBoxType(typ string) bool {
	return slices.Contains([]string{
		"ftyp", "moov", "mdat", "free", "skip", "wide", "styp", "pnot", "uuid", "sidx", "emsg", "prft", "moof",
	}, typ)
}

// IsBoxType reports whether typ consists of printable characters.
func IsBoxType(typ string) bool { return printable(typ) == typ }

func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s)
}

func newEsds(objectType byte, config []byte) *box.EsdsBox {
	x := box.CreateEsdsBox(config)
	if x.DecConfigDescriptor.ObjectType = objectType; config == nil {
		x.DecConfigDescriptor.DecSpecificInfo = nil
	}
	return x
}

// salvageEsds reads an esds box whose descriptors have wrong lengths, by ignoring all but the innermost
// (ISO/IEC 14496-1 §7.2.6).
func salvageEsds(payload []byte) (objectType byte, config []byte) {
	const esTag, decoderTag, configTag, maxConfigSize = 3, 4, 5, 100
	r := &codec.BitReader{Data: readFullBox(payload).data}
	for !r.Overrun() {
		tag, size := r.Read(8), 0
		for isMore := true; isMore; {
			isMore, size = r.Flag(), size&0xffff<<7|r.Read(7)
		}
		switch tag {
		case esTag:
			r.Pos += 3 * 8
		case decoderTag:
			objectType = byte(r.Read(8))
			r.Pos += 12 * 8
		case configTag:
			rest := r.Data[min(r.Pos/8, len(r.Data)):]
			return objectType, rest[:min(size, len(rest), maxConfigSize)]
		default:
			return objectType, nil
		}
	}
	return objectType, nil
}

// codecNames has the common names of sample entry types.
var codecNames = map[string]string{
	"avc1": "H.264", "avc3": "H.264", "hvc1": "H.265", "hev1": "H.265", "av01": "AV1", "vp09": "VP9", "vp08": "VP8",
	"vvc1": "H.266", "vvi1": "H.266", "mp4v": "MPEG-4 Part 2", "m2v1": "MPEG-2", "s263": "H.263", "h263": "H.263",
	"jpeg": "MJPEG", "mjpa": "MJPEG", "png ": "PNG", "AVdn": "DNxHD", "AVdh": "DNxHR", "apv1": "APV",
	"apco": "ProRes", "apcs": "ProRes", "apcn": "ProRes", "apch": "ProRes", "ap4h": "ProRes", "ap4x": "ProRes",

	"mp4a": "MPEG-4", "ac-3": "AC-3", "ec-3": "E-AC-3", "ac-4": "AC-4", "fLaC": "FLAC", "Opus": "Opus",
	"alac": "ALAC", "mlpa": "TrueHD", "samr": "AMR", "sawb": "AMR-WB", "ulaw": "G.711", "alaw": "G.711",
	"dtsc": "DTS", "dtse": "DTS", "dtsh": "DTS", "dtsl": "DTS", "dtsx": "DTS", "iamf": "IAMF",
	"mha1": "MPEG-H", "mhm1": "MPEG-H", "ima4": "ADPCM", "ipcm": "PCM", "fpcm": "PCM", "lpcm": "PCM", "sowt": "PCM",
	"twos": "PCM", "in24": "PCM", "in32": "PCM", "fl32": "PCM", "fl64": "PCM", "raw ": "uncompressed",

	"tx3g": "timed text", "text": "timed text", "wvtt": "WebVTT", "stpp": "TTML", "mp4s": "VobSub", "c608": "CEA-608",
}

// EntryName returns the common name of a sample entry type, or else the type.
func EntryName(typ string) string { return cmp.Or(codecNames[typ], typ) }

// CodecName names the track's codec for messages, as in "ALAC audio (alac)".
func (t *Trak) CodecName() string {
	typ, kind := t.Entries[0].raw.Type, media.KindNames[t.Kind]
	return fmt.Sprintf("%s %s (%s)", cmp.Or(codecNames[typ], "unknown"), kind, printable(typ))
}

// NewVideoEntry is like SampleEntry.Decode for an entry that is given by its parts. It omits empty children.
func NewVideoEntry(typ string, width, height int, children ...Box) (*box.VisualSampleEntryBox, NALFraming) {
	var b bytes.Buffer
	box.CreateVisualSampleEntryBox(typ, uint16(width), uint16(height), nil).Encode(&b) //nolint:errcheck // cannot fail
	payload := b.Bytes()[8:]
	for _, x := range children {
		if len(x.Payload) > 0 {
			payload = binary.BigEndian.AppendUint32(payload, uint32(8+len(x.Payload)))
			payload = append(append(payload, x.Type...), x.Payload...)
		}
	}
	return decodeVisualEntry(Box{Type: typ, Payload: payload})
}
