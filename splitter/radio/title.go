package radio

import (
	"strings"
	"unicode/utf8"
)

// A Title is what is on the air, for all who are told. It never changes.
type Title struct {
	Text  string
	block []byte // as ICY has it: how many times 16 bytes follow, and these
}

// maxText is how many bytes of a title players are told: a block has room for 4080, and each quote may become three.
const maxTitleBytes = 1024

func newTitle(text string) *Title {
	if text == "" {
		return &Title{}
	}
	end := min(len(text), maxTitleBytes)
	for end < len(text) && end > 0 && !utf8.RuneStart(text[end]) { // no half letter
		end--
	}
	// Players look for the end of a title by the quote and the semicolon, not by a rule for quotes within.
	block := "StreamTitle='" + strings.ReplaceAll(text[:end], "';", "’;") + "';"
	n := (len(block) + 15) / 16
	t := &Title{Text: text, block: make([]byte, 1+16*n)}
	t.block[0] = byte(n)
	copy(t.block[1:], block)
	return t
}

// Metadata puts titles between the sound of one viewer.
type ICYInterleaver struct {
	Every int // bytes of sound; 0: never

	since     int // bytes of sound since the last one
	lastTitle *Title
}

// Due reports whether a title, or the word that it is still the same, belongs into the next n bytes of sound.
func (m *ICYInterleaver) Due(n int) bool { return m.Every > 0 && m.since+n >= m.Every }

// Append writes sound with what belongs in between. It has to see all sound that the viewer gets.
func (m *ICYInterleaver) Append(to, audio []byte, t *Title) []byte {
	for m.Due(len(audio)) {
		n := m.Every - m.since
		to = append(append(to, audio[:n]...), m.nextBlock(t)...)
		audio, m.since = audio[n:], 0
	}
	return append(to, m.Pass(audio)...)
}

// Pass is Append where no title is due.
func (m *ICYInterleaver) Pass(audio []byte) []byte {
	m.since += len(audio)
	return audio
}

var unchangedBlock = []byte{0}

func (m *ICYInterleaver) nextBlock(t *Title) []byte {
	if m.lastTitle == t || len(t.block) == 0 && m.lastTitle == nil {
		return unchangedBlock
	}
	if m.lastTitle = t; len(t.block) == 0 {
		return emptyTitleBlock
	}
	return t.block
}

// noTitle says that what was on the air is over.
var emptyTitleBlock = append([]byte{1}, "StreamTitle='';\x00"...)
