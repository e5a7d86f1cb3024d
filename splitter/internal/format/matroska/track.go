package matroska

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"encoding/binary"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
)

const (
	maxStrippedHeader = 64       // bytes
	maxPrivateSize    = 64 << 10 // bytes of CodecPrivate that are kept
)

// A Track is a TrackEntry element (RFC 9559 §5.1.4.1).
type Track struct {
	media.Track // only Kind, Channels and what a player's menu shows

	Number        int64
	CodecID       string
	CodecPrivate  []byte
	FrameDuration time.Duration // 0 if unknown
	SampleRate    int
	BitDepth      int // of PCM
	IsEnabled     bool
	Obstacle      string // why the frames cannot be read, such as "is encrypted"; usually ""

	Width, Height               int
	DisplayWidth, DisplayHeight int    // only their ratio counts
	Matrix                      []byte // the rotation, as in the MP4 box tkhd, or nil

	// The payloads of the MP4 boxes colr, mdcv and clli, or nil (ISO/IEC 14496-12 §12.1.5 to §12.1.7).
	Color, MasteringDisplay, LightLevel []byte

	codecDelay     time.Duration
	strippedHeader []byte
	isCompressed   bool
}

// codecNames has the common names of codecs whose ID does not show them.
var codecNames = map[string]string{
	"A_TRUEHD": "TrueHD", "A_VORBIS": "Vorbis", "V_MPEG4/ISO/AVC": "H.264", "V_MPEGH/ISO/HEVC": "H.265",
	"S_HDMV/PGS": "PGS", "S_VOBSUB": "VobSub", "S_DVBSUB": "DVB", "S_TEXT/UTF8": "SubRip", "S_TEXT/ASS": "ASS",
	"S_TEXT/SSA": "SSA", "S_TEXT/WEBVTT": "WebVTT", "D_WEBVTT/SUBTITLES": "WebVTT", "D_WEBVTT/CAPTIONS": "WebVTT",
}

// Format names the track's codec for messages, as in "DTS audio".
func (t *Track) Format() string {
	_, name, _ := strings.Cut(t.CodecID, "_")
	name = cmp.Or(codecNames[t.CodecID], name, "unknown")
	return name + " " + media.KindNames[t.Kind]
}

// HasImageSubtitles reports whether the track has subtitles that are bitmaps.
func (t *Track) HasImageSubtitles() bool {
	return slices.Contains([]string{"S_HDMV/PGS", "S_VOBSUB", "S_DVBSUB", "S_IMAGE/BMP"}, t.CodecID)
}

func parseTrack(p payload) *Track {
	const (
		idNumber, idType, idCodec, idPrivate, idDelay, idFrameDuration = 0xD7, 0x83, 0x86, 0x63A2, 0x56AA, 0x23E383
		idEnabled, idDefault, idName, idLanguage, idBCP47              = 0xB9, 0x88, 0x536E, 0x22B59C, 0x22B59D
		idVideo, idAudio, idSampleRate, idChannels, idEncodings        = 0xE0, 0xE1, 0xB5, 0x9F, 0x6D80
		idBitDepth                                                     = 0x6264
	)
	private := p.get(idPrivate)
	t := &Track{
		Number:        p.get(idNumber).int(),
		CodecID:       p.get(idCodec).string(),
		CodecPrivate:  bytes.Clone(private[:min(len(private), maxPrivateSize)]),
		FrameDuration: min(time.Duration(p.get(idFrameDuration).int()), time.Hour),
		IsEnabled:     p.get(idEnabled).uintOr(1) != 0,
		codecDelay:    min(time.Duration(p.get(idDelay).int()), time.Second),
	}
	t.Language = media.LanguageTag(cmp.Or(p.get(idBCP47).string(), p.get(idLanguage).string(), "eng"))
	switch p.get(idType).uint() {
	case 1:
		t.Kind = media.Video
		t.parseVideo(p.get(idVideo))
	case 2:
		t.Kind, t.Channels = media.Audio, int(uint8(p.get(idAudio).get(idChannels).uintOr(1)))
		t.SampleRate = int(scaled(p.get(idAudio).get(idSampleRate), 1))
		t.BitDepth = int(uint8(p.get(idAudio).get(idBitDepth).uint()))
	case 0x11:
		t.Kind = media.Text
	default:
		t.Kind = media.Data
	}
	t.Role = t.parseRole(p)
	t.SetTitle(p.get(idName).string(), t.IsEnabled && p.get(idDefault).uintOr(1) != 0)
	t.parseEncodings(p.get(idEncodings))
	return t
}

func (t *Track) parseRole(p payload) media.Role {
	const idForced, idHearingImpaired, idVisualImpaired, idCommentary = 0x55AA, 0x55AB, 0x55AC, 0x55AF
	has := func(flag id) bool { return p.get(flag).uint() != 0 }
	switch t.Kind {
	case media.Text:
		if has(idForced) {
			return media.Forced
		}
		if has(idHearingImpaired) || t.CodecID == "D_WEBVTT/CAPTIONS" {
			return media.HardOfHearing
		}
	case media.Audio:
		if has(idVisualImpaired) {
			return media.Description
		}
		if has(idCommentary) || has(idHearingImpaired) {
			return media.Supplementary
		}
	}
	return media.Main
}

func (t *Track) parseVideo(p payload) {
	const idWidth, idHeight, idDisplayWidth, idDisplayHeight, idColor = 0xB0, 0xBA, 0x54B0, 0x54BA, 0x55B0
	const idCropBottom, idCropTop, idCropLeft, idCropRight, idProjection = 0x54AA, 0x54BB, 0x54CC, 0x54DD, 0x7670
	size := func(typ id) int { return int(min(p.get(typ).uint(), math.MaxUint16)) }
	t.Width, t.Height = size(idWidth), size(idHeight)
	if size(idCropBottom)+size(idCropTop)+size(idCropLeft)+size(idCropRight) == 0 { // players get the whole picture
		t.DisplayWidth, t.DisplayHeight = size(idDisplayWidth), size(idDisplayHeight)
	}
	t.parseColor(p.get(idColor))
	t.parseProjection(p.get(idProjection))
}

// parseProjection reads the counterclockwise rotation of a rectangular picture.
func (t *Track) parseProjection(p payload) {
	const idType, idRoll = 0x7671, 0x7675
	degrees := p.get(idRoll).float()
	isRotated := degrees != 0 && math.Abs(degrees) < 360
	if isRotated && p.get(idType).uint() == 0 {
		sin, cos := math.Sincos(degrees * math.Pi / 180)
		s, c := int32(math.Round(sin*(1<<16))), int32(math.Round(cos*(1<<16)))
		t.Matrix, _ = binary.Append(nil, binary.BigEndian, []int32{c, -s, 0, s, c, 0, 0, 0, 1 << 30})
	}
}

func (t *Track) parseColor(p payload) {
	const idMatrix, idRange, idTransfer, idPrimaries = 0x55B1, 0x55B9, 0x55BA, 0x55BB
	const idMastering, idRed, idGreen, idBlue, idWhite = 0x55D0, 0x55D1, 0x55D3, 0x55D5, 0x55D7 // x; y is the next ID
	const idMaxLuminance, idMinLuminance, idMaxCLL, idMaxFALL = 0x55D9, 0x55DA, 0x55BC, 0x55BD
	const unspecified, fullRange = 2, 2
	be := binary.BigEndian
	if p.get(idTransfer).uintOr(unspecified) != unspecified {
		t.Color = []byte("nclx")
		for _, typ := range []id{idPrimaries, idTransfer, idMatrix} {
			t.Color = be.AppendUint16(t.Color, uint16(p.get(typ).uintOr(unspecified)))
		}
		t.Color = append(t.Color, 0)
		if p.get(idRange).uint() == fullRange {
			t.Color[len(t.Color)-1] = 0x80
		}
	}
	if level := p.get(idMaxCLL); level != nil {
		t.LightLevel = be.AppendUint16(be.AppendUint16(nil, uint16(level.uint())), uint16(p.get(idMaxFALL).uint()))
	}
	if m := p.get(idMastering); m.get(idMaxLuminance) != nil {
		for _, typ := range []id{idGreen, idGreen + 1, idBlue, idBlue + 1, idRed, idRed + 1, idWhite, idWhite + 1} {
			t.MasteringDisplay = be.AppendUint16(t.MasteringDisplay, uint16(scaled(m.get(typ), 50000)))
		}
		for _, typ := range []id{idMaxLuminance, idMinLuminance} {
			t.MasteringDisplay = be.AppendUint32(t.MasteringDisplay, scaled(m.get(typ), 10000))
		}
	}
}

// scaled returns a float element times a factor, or 0 if that is out of range.
func scaled(p payload, factor float64) uint32 {
	if v := math.Round(p.float() * factor); v > 0 && v < math.MaxInt32 {
		return uint32(v)
	}
	return 0
}

// parseEncodings accepts header stripping, and zlib for subtitles, which are what muxers use.
func (t *Track) parseEncodings(p payload) {
	const idEncoding, idScope, idType = 0x6240, 0x5032, 0x5033
	const idCompression, idAlgo, idSettings = 0x5034, 0x4254, 0x4255
	const scopeFrames, algoZlib, algoStripping = 1, 0, 3
	for e := range p.all(idEncoding) {
		algo, header := e.get(idCompression).get(idAlgo).uint(), e.get(idCompression).get(idSettings)
		isSimple := e.get(idScope).uintOr(scopeFrames) == scopeFrames && !t.isCompressed && t.strippedHeader == nil
		switch {
		case e.get(idType).uint() != 0:
			t.Obstacle = "is encrypted"
		case isSimple && algo == algoStripping && len(header) <= maxStrippedHeader:
			t.strippedHeader = bytes.Clone(header)
		case isSimple && algo == algoZlib && t.Kind == media.Text:
			t.isCompressed = true
		default:
			t.Obstacle = "is compressed in a way that is not supported"
		}
	}
}

// decode undoes the content encoding of a frame. Of damaged zlib data, it returns what precedes the damage.
func (t *Track) decode(frame []byte) []byte {
	if t.strippedHeader != nil {
		return slices.Concat(t.strippedHeader, frame)
	}
	if !t.isCompressed {
		return frame
	}
	r, err := zlib.NewReader(bytes.NewReader(frame))
	if err != nil {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(r, subtitle.MaxCueSize))
	return text
}
