// Package teletext converts a page of DVB teletext subtitles (ETSI EN 300 472) to WebVTT cue text. Section numbers
// refer to ETSI EN 300 706, of which it implements presentation level 1.5 without colors.
//
// It does not use go-astisub, whose teletext reader returns nothing before the end of its input.
package teletext

import (
	"bytes"
	"cmp"
	"math/bits"
	"strings"

	"weir/splitter/internal/media"
)

const (
	rows    = 24 // including the header, which is not shown
	columns = 40

	// Spacing attributes (§12.2).
	endBox       = 0x0a
	startBox     = 0x0b
	doubleHeight = 0x0d
)

// A Decoder follows one page in the PES packets of a teletext stream. Its state has a fixed size.
type Decoder struct {
	// Warn, if set, is called with a fixed text for each page that may be garbled, or is left out.
	Warn func(text string)

	page     int // such as 0x888
	language string
	region   int // selects among the national options; -1 until the stream designates it
	emit     func(pts int64, cue media.Cue)

	isOpen    bool  // the page's header has arrived, and more rows may follow
	isSerial  bool  // a header of any magazine ends the page
	pts       int64 // of the header
	option    int   // its national option
	cells     [rows][columns]byte
	overrides [rows][columns]rune // from packets 26
	activeRow int                 // of those packets

	shown media.Cue
}

// NewDecoder returns a decoder for a page, such as 0x888. The language tag selects the character sets unless the stream
// does. emit receives each new content of the page, without times, and with the PTS of its header. A cleared page has
// no text.
func NewDecoder(page int, language string, emit func(pts int64, cue media.Cue)) *Decoder {
	return &Decoder{page: page, language: language, region: -1, emit: emit}
}

// Decode consumes the payload of a PES packet (EN 300 472 §4.3). It skips damaged data.
func (d *Decoder) Decode(payload []byte, pts int64) {
	eachPacket(payload, func(b packet) { d.decodePacket(b[:], pts) })
}

// SubtitlePages returns the pages whose headers in the payload of a PES packet have the subtitle flag C6 (§9.3.1.3).
func SubtitlePages(payload []byte) (pages []int) {
	const subtitleFlag, fillerPage = 1 << 23, 0xff
	eachPacket(payload, func(b packet) {
		magazine, hasAddress := hamming84(b[:2])
		header, _ := hamming84(b[2:8])
		isHeader := hasAddress && magazine < 8
		if isHeader && header&subtitleFlag != 0 && header&0xff != fillerPage {
			pages = append(pages, cmp.Or(magazine, 8)<<8|header&0xff)
		}
	})
	return pages
}

// A packet is a teletext packet, from its address on.
type packet [2 + columns]byte

func eachPacket(payload []byte, visit func(packet)) {
	const teletextUnit, subtitleUnit, unitSize = 2, 3, 44
	if len(payload) == 0 || payload[0]>>4 != 1 { // data_identifier
		return
	}
	for b := payload[1:]; len(b) >= 2 && len(b) >= 2+int(b[1]); b = b[2+int(b[1]):] {
		isTeletext := b[0] == teletextUnit || b[0] == subtitleUnit
		if !isTeletext || b[1] != unitSize {
			continue
		}
		var p packet
		for i := range p {
			p[i] = bits.Reverse8(b[4+i])
		}
		visit(p)
	}
}

// decodePacket consumes a teletext packet, from its address on (§7.1).
func (d *Decoder) decodePacket(b []byte, pts int64) {
	address, ok := hamming84(b[:2])
	if !ok {
		return
	}
	isOwnMagazine, number, data := address&7 == d.page>>8&7, address>>3, b[2:]
	if number == 0 && (isOwnMagazine || d.isSerial) {
		d.Flush()
	}
	switch {
	case !isOwnMagazine:
	case number == 0:
		d.decodeHeader(data, pts)
	case number == 29, number == 28 && d.isOpen:
		d.decodeRegion(data)
	case !d.isOpen:
	case number == 26:
		d.decodeEnhancements(data)
	case number < rows:
		for i, c := range data {
			if bits.OnesCount8(c)%2 == 0 { // a parity error
				c = ' '
			}
			d.cells[number][i] = c & 0x7f
		}
	}
}

// decodeHeader opens the page if a header is its own (§9.3.1).
func (d *Decoder) decodeHeader(b []byte, pts int64) {
	const erasePage, magazineSerial = 0x80, 0x10
	page, hasPage := hamming84(b[:4])
	control, hasControl := hamming84(b[6:8])
	if !hasPage || !hasControl || page&0xff != d.page&0xff {
		return
	}
	if page>>8&erasePage != 0 {
		clear(d.cells[:])
	}
	clear(d.overrides[:])
	d.isOpen, d.isSerial, d.pts, d.activeRow = true, control&magazineSerial != 0, pts, 0
	d.option = int(bits.Reverse8(byte(control)) & 7) // C12 is the highest bit
}

// decodeRegion reads the character set designation of a packet X/28/0 or M/29/0 (§9.4.2.2, §9.5.1).
func (d *Decoder) decodeRegion(b []byte) {
	code, hasCode := hamming84(b[:1])
	triplet, hasTriplet := hamming2418(b[1:])
	isBasicPage := code == 0 && triplet&15 == 0
	if hasCode && hasTriplet && isBasicPage {
		d.region = triplet >> 10 & 15
	}
}

// decodeEnhancements reads the characters that a packet 26 places over those of the rows (§12.3).
func (d *Decoder) decodeEnhancements(b []byte) {
	const fullRowColor, setPosition, termination = 0x01, 0x04, 0x1f
	for b = b[1:]; len(b) >= 3; b = b[3:] {
		triplet, ok := hamming2418(b)
		address, mode, data := triplet&63, triplet>>6&31, byte(triplet>>11)
		switch {
		case !ok:
		case address < columns:
			if c := enhancedCharacter(mode, data); c != 0 {
				d.overrides[d.activeRow][address] = c
			}
		case mode == setPosition, mode == fullRowColor:
			d.activeRow = address - columns
		case mode == termination:
			return
		}
	}
}

// Flush ends the open page, and emits it unless it only repeats what is shown. The next header does that too, but some
// streams send none until the next subtitle.
func (d *Decoder) Flush() {
	if !d.isOpen {
		return
	}
	d.isOpen = false
	if cue := d.render(); cue != d.shown {
		d.shown = cue
		d.emit(d.pts, cue)
	}
}

// Clear removes the page at the given time, for a stream that has ended.
func (d *Decoder) Clear(pts int64) {
	clear(d.cells[:])
	d.isOpen, d.pts = true, pts
	d.Flush()
}

// charset returns the G0 set of the page, and a warning if its text may not be right.
func (d *Decoder) charset() (set *charset, warning string) {
	if d.region >= 0 {
		if set = charsetOf(d.region, d.option); set == unsupported {
			warning = scriptWarning
		}
		return set, warning
	}
	set, isNamed := localeOf(d.language).guess(d.option)
	if !isNamed || d.language == "" {
		warning = GuessWarning
	}
	return set, warning
}

func (d *Decoder) render() (cue media.Cue) {
	set, warning := d.charset()
	var lines []string
	for row := 1; row < rows; row++ {
		line := d.renderRow(row, set)
		if line == "" {
			continue
		}
		if lines == nil && row < rows/3 {
			cue.Settings = "line:0"
		}
		lines = append(lines, line)
		if bytes.IndexByte(d.cells[row][:], doubleHeight) >= 0 { // it covers the next row
			row++
		}
	}
	if lines != nil && warning != "" && d.Warn != nil {
		d.Warn(warning)
	}
	if set == unsupported {
		return media.Cue{}
	}
	cue.Text = escaper.Replace(strings.Join(lines, "\n"))
	return cue
}

var escaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// renderRow returns the boxed text of a row, which is all that a subtitle page shows.
func (d *Decoder) renderRow(row int, set *charset) string {
	text, isBoxed := make([]rune, 0, columns), false
	for column, c := range d.cells[row] {
		if c == startBox || c == endBox {
			isBoxed = c == startBox
		}
		switch override := d.overrides[row][column]; {
		case isBoxed && override != 0:
			text = append(text, override)
		case isBoxed && c >= ' ':
			text = append(text, set[c-' '])
		default:
			text = append(text, ' ')
		}
	}
	return strings.Join(strings.Fields(string(text)), " ")
}
