package subtitle

import "strings"

// A CEA608Decoder decodes the text of channel CC1 (CEA-608-E), without styles and positions. The zero value is ready.
type CEA608Decoder struct {
	shown, hidden screen
	isPopOn       bool // text goes to hidden
	isOther       bool // text belongs to CC2, or to a text service
	rollUpRows    int  // 0 unless the captions roll up
	row           int
	lastControl   [2]byte // control codes are sent twice
}

type screen [16][]rune

const captionColumns = 32

// Characters that differ from ASCII: basic ones, special ones from 0x1130, and extended ones from 0x1220 and 0x1320.
var (
	basicCharacters = map[byte]rune{
		'*': 'á', '\\': 'é', '^': 'í', '_': 'ó', '`': 'ú', '{': 'ç', '|': '÷', '}': 'Ñ', '~': 'ñ', 0x7f: '█',
	}
	specialCharacters  = []rune("®°½¿™¢£♪à èâêîôû")
	extendedCharacters = []rune("ÁÉÓÚÜü‘¡*’—©℠•“”ÀÂÇÈÊËëÎÏïÔÙùÛ«»" + `ÃãÍÌìÒòÕõ{}\^_|~ÄäÖöß¥¤¦ÅåØø┌┐└┘`)
)

// preambleRows has the first of the two rows that each first byte of a preamble address code selects.
var preambleRows = [8]int{11, 1, 3, 12, 14, 5, 7, 9}

// Decode consumes byte pairs of field 1.
func (d *CEA608Decoder) Decode(pairs []byte) {
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		switch pair := [2]byte{pairs[0] & 0x7f, pairs[1] & 0x7f}; {
		case pair[0] < 0x10:
		case pair[0] >= 0x20:
			d.lastControl = [2]byte{}
			d.putBasic(pair[0])
			d.putBasic(pair[1])
		case pair == d.lastControl:
			d.lastControl = [2]byte{}
		default:
			d.lastControl, d.isOther = pair, pair[0]&8 != 0
			if !d.isOther && pair[1] >= 0x20 {
				d.control(pair[0]&7, pair[1])
			}
		}
	}
}

func (d *CEA608Decoder) control(group, code byte) {
	switch {
	case code >= 0x40:
		if d.rollUpRows == 0 {
			d.row = preambleRows[group] + int(code>>5&1)
		}
		d.put(' ')
	case group == 1 && code >= 0x30:
		d.put(specialCharacters[code-0x30])
	case group == 1: // a change of style takes a column
		d.put(' ')
	case group == 2, group == 3: // it replaces the fallback before it
		d.backspace()
		d.put(extendedCharacters[32*int(group-2)+int(code-0x20)])
	case group == 4:
		d.command(code)
	}
}

func (d *CEA608Decoder) command(code byte) {
	switch code {
	case 0x20, 0x29: // resume caption loading, resume direct captioning
		d.isPopOn, d.rollUpRows = code == 0x20, 0
	case 0x21:
		d.backspace()
	case 0x25, 0x26, 0x27:
		d.isPopOn, d.rollUpRows, d.row = false, int(code-0x23), len(d.shown)-1
	case 0x2a, 0x2b:
		d.isOther = true
	case 0x2c: // erase displayed memory
		d.shown = screen{}
	case 0x2d: // carriage return
		if n := d.rollUpRows; n > 0 {
			var rolled screen
			copy(rolled[len(rolled)-n:], d.shown[len(rolled)-n+1:])
			d.shown = rolled
		}
	case 0x2e: // erase non-displayed memory
		d.hidden = screen{}
	case 0x2f: // end of caption
		d.shown, d.hidden, d.isPopOn = d.hidden, d.shown, true
	}
}

// line returns the row that text goes to.
func (d *CEA608Decoder) line() *[]rune {
	if d.isPopOn {
		return &d.hidden[d.row]
	}
	return &d.shown[d.row]
}

func (d *CEA608Decoder) putBasic(c byte) {
	if r, ok := basicCharacters[c]; ok {
		d.put(r)
	} else if c >= 0x20 {
		d.put(rune(c))
	}
}

func (d *CEA608Decoder) put(r rune) {
	if line := d.line(); !d.isOther && len(*line) <= captionColumns {
		*line = append(*line, r)
	}
}

func (d *CEA608Decoder) backspace() {
	line := d.line()
	*line = (*line)[:max(0, len(*line)-1)]
}

// Text returns what is shown, as cue text.
func (d *CEA608Decoder) Text() string {
	var lines []string
	for _, row := range d.shown {
		lines = append(lines, strings.TrimSpace(string(row)))
	}
	return cleanText(Escape(strings.Join(lines, "\n")))
}
