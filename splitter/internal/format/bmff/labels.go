package bmff

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"weir/proxy/sys/textfile"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
)

// dropChapters removes the tracks that hold the titles of chapters.
func (m *Movie) dropChapters() {
	isChapters := map[uint32]bool{}
	for _, t := range m.Traks {
		for ids := Find(t.Data, "tref", "chap"); len(ids) >= 4 && len(isChapters) < maxTraks; ids = ids[4:] {
			isChapters[binary.BigEndian.Uint32(ids)] = true
		}
	}
	m.Texts = slices.DeleteFunc(m.Texts, func(t *Trak) bool { return isChapters[t.ID] })
}

// Labels returns a track that has only Kind, ClockRate, Language, Role, Label and IsDefault.
func (t *Trak) Labels() media.Track {
	x := media.Track{Kind: t.Kind, Language: media.LanguageTag(t.language()), Role: t.role(), ClockRate: t.Timescale}
	x.SetTitle(strings.Trim(strings.ToValidUTF8(string(Find(t.Data, "udta", "name")), ""), "\x00"), t.IsEnabled)
	return x
}

// macLanguages are the languages of QuickTime's first codes.
var macLanguages = strings.Fields("en fr de it nl sv es da pt no he ja ar fi el is mt tr hr zh ur hi th ko lt pl hu " +
	"et lv se fo fa ru zh nl ga sq ro cs sk sl yi sr mk bg uk")

// language returns the tag in the elng box, or else the code in the mdhd box.
func (t *Trak) language() string {
	if tag := readFullBox(Find(t.Data, "mdia", "elng")).data; len(tag) > 1 {
		return strings.TrimRight(string(tag), "\x00")
	}
	r := readFullBox(Find(t.Data, "mdia", "mdhd"))
	r.bytes(16 + 12*int(r.version))
	code := r.uint32() >> 16
	if int(code) < len(macLanguages) {
		return macLanguages[code]
	}
	return string([]byte{0x60 | byte(code>>10&31), 0x60 | byte(code>>5&31), 0x60 | byte(code&31)})
}

// roleMarks are parts of DASH roles (ISO/IEC 23009-1 §5.8.5.5) and of Apple's media characteristics.
var roleMarks = []struct {
	text string
	role media.Role
	kind media.Kind
}{
	{"descri", media.Description, media.Audio}, {"commentary", media.Supplementary, media.Audio},
	{"forced", media.Forced, media.Text}, {"caption", media.HardOfHearing, media.Text},
	{"describes-music", media.HardOfHearing, media.Text},
}

func (t *Trak) role() media.Role {
	const allSamplesForced = 0x80 // in the display flags of tx3g
	if t.Entries[0].Type() == string(CEA608) {
		return media.HardOfHearing
	}
	if e := t.Entries[0].raw; e.Type == "tx3g" && len(e.Payload) > 8 && e.Payload[8]&allSamplesForced != 0 {
		return media.Forced
	}
	for x := range boxes(Find(t.Data, "udta")) {
		if x.Type != "kind" && x.Type != "tagc" {
			continue
		}
		for _, m := range roleMarks {
			if m.kind == t.Kind && bytes.Contains(x.Payload, []byte(m.text)) {
				return m.role
			}
		}
	}
	return media.Main
}

// A TextFormat is the sample entry type of a subtitle track.
type TextFormat string

// CEA608 is the only format whose samples depend on earlier ones.
const CEA608 TextFormat = "c608"

// NewDecoder returns a function that takes consecutive samples, and returns the cues that each shows, without their
// times. It returns nil if the format is not supported.
func (f TextFormat) NewDecoder() func(sample []byte) []media.Cue {
	switch f {
	case "tx3g", "text":
		return decodeTimedText
	case "wvtt":
		return decodeWVTT
	case CEA608:
		var d subtitle.CEA608Decoder
		return func(sample []byte) []media.Cue {
			d.Decode(Find(sample, "cdat"))
			return []media.Cue{{Text: d.Text()}}
		}
	}
	return nil
}

// decodeTimedText reads 3GPP timed text (3GPP TS 26.245 §5.17), or QuickTime text. It ignores the styles.
func decodeTimedText(sample []byte) []media.Cue {
	if len(sample) <= 2 {
		return nil
	}
	size := min(int(binary.BigEndian.Uint16(sample)), len(sample)-2, subtitle.MaxCueSize)
	return []media.Cue{{Text: subtitle.Escape(string(textfile.Clean(sample[2:][:size])))}}
}

// decodeWVTT reads WebVTT (ISO/IEC 14496-30 §7.6).
func decodeWVTT(sample []byte) (all []media.Cue) {
	for _, x := range entryChildren(sample) {
		if x.Type == "vttc" && len(x.Payload) <= subtitle.MaxCueSize {
			settings, text := Find(x.Payload, "sttg"), Find(x.Payload, "payl")
			all = append(all, media.Cue{Settings: string(settings), Text: string(text)})
		}
	}
	return all
}
