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
const maxText = 1024

func newTitle(text string) *Title {
	if text == "" {
		return &Title{}
	}
	end := min(len(text), maxText)
	for end < len(text) && end > 0 && !utf8.RuneStart(text[end]) { // no half letter
		end--
	}
	// Players look for the end of a title by the quote and the semicolon, not by a rule for quotes within.
	said := "StreamTitle='" + strings.ReplaceAll(text[:end], "';", "’;") + "';"
	n := (len(said) + 15) / 16
	t := &Title{Text: text, block: make([]byte, 1+16*n)}
	t.block[0] = byte(n)
	copy(t.block[1:], said)
	return t
}

// Metadata puts titles between the sound of one viewer.
type ICYInterleaver struct {
	Every int // bytes of sound; 0: never

	since int // bytes of sound since the last one
	told  *Title
}

// Due reports whether a title, or the word that it is still the same, belongs into the next n bytes of sound.
func (m *ICYInterleaver) Due(n int) bool { return m.Every > 0 && m.since+n >= m.Every }

// Append writes sound with what belongs in between. It has to see all sound that the viewer gets.
func (m *ICYInterleaver) Append(to, sound []byte, t *Title) []byte {
	for m.Due(len(sound)) {
		n := m.Every - m.since
		to = append(append(to, sound[:n]...), m.tell(t)...)
		sound, m.since = sound[n:], 0
	}
	return append(to, m.Pass(sound)...)
}

// Pass is Append where no title is due.
func (m *ICYInterleaver) Pass(sound []byte) []byte {
	m.since += len(sound)
	return sound
}

var same = []byte{0}

func (m *ICYInterleaver) tell(t *Title) []byte {
	if m.told == t || len(t.block) == 0 && m.told == nil {
		return same
	}
	if m.told = t; len(t.block) == 0 {
		return noTitle
	}
	return t.block
}

// noTitle says that what was on the air is over.
var noTitle = append([]byte{1}, "StreamTitle='';\x00"...)
