package scte35

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/splitter/internal/media/codec"
)

// section returns a section with a pts_adjustment of 16. body starts with splice_command_type.
func section(body string) []byte {
	b, _ := hex.DecodeString(strings.ReplaceAll("fc3000 00 0000000010 00 ffffff"+body, " ", ""))
	return seal(b)
}

// seal sets the length and appends the CRC.
func seal(b []byte) []byte {
	binary.BigEndian.PutUint16(b[1:], 0x3000|uint16(len(b)+1))
	return binary.BigEndian.AppendUint32(b, codec.SectionCRC(b))
}

const (
	adEnd            = " 020f 43554549 00000002 7f bf 0000 31 0000"
	opportunityStart = " 0216 43554549 00000003 7f ff 00002932e0 0802abcd 34 0000"
)

var commands = map[string]struct {
	section []byte
	want    Command
}{
	"null": {section("00 0000"), Command{Kind: Null}},
	"out": {section("05 00000007 7f ef fe00000100 fe002932e0 00010000 0000"),
		Command{Kind: Out, EventID: 7, HasTime: true, Time: 0x110, Duration: 30 * time.Second, AutoReturn: true}},
	"in, adjusted across the wraparound": {section("05 00000007 7f 4f fffffffff8 00010000 0000"),
		Command{Kind: In, EventID: 7, HasTime: true, Time: 8}},
	"components": {section("05 00000007 7f af 02 01fe00000100 027f 7e00015f90 00010000 0000"),
		Command{Kind: Out, EventID: 7, HasTime: true, Time: 0x110, Duration: time.Second}},
	"cancel": {section("05 00000007 ff 0000"), Command{Kind: Cancel, EventID: 7}},
	"outermost descriptor": {section("06 fe00000100 0029" + adEnd + opportunityStart),
		Command{Kind: Out, EventID: 3, Type: 0x34, HasTime: true, Time: 0x110, Duration: 30 * time.Second}},
	"immediate end":   {section("06 7f 0011" + adEnd), Command{Kind: In, EventID: 2, Type: 0x30}},
	"canceled signal": {section("06 7f 000b 0209 43554549 00000002 ff"), Command{Kind: Cancel, EventID: 2}},
	"no break": {section("06 7f 0011 020f 43554549 00000002 7f bf 0000 10 0000"),
		Command{Kind: Other, EventID: 2}},
	"private": {section("ff 41424344 0000"), Command{Kind: Other}},
	"new out": {NewInsert(9, true, time.Minute), Command{Kind: Out, EventID: 9, Duration: time.Minute}},
	"new in":  {NewInsert(9, false, 0), Command{Kind: In, EventID: 9}},
}

func TestParse(t *testing.T) {
	for name, c := range commands {
		if got, err := Parse(c.section); err != nil || got != c.want {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, c.want)
		}
	}
}

func TestParseRejectsDamage(t *testing.T) {
	damaged := NewInsert(1, true, 0)
	damaged[15]++
	if _, err := Parse(damaged); !errors.Is(err, ErrCRC) {
		t.Errorf("a changed byte: %v", err)
	}
	for _, b := range [][]byte{nil, damaged[:20], section("05 00000007 7f ef fe"), section("06 7f 0050" + adEnd)} {
		if _, err := Parse(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("%x: %v", b, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, c := range commands {
		f.Add(c.section[:len(c.section)-crcSize])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= 3 {
			b = seal(append([]byte(nil), b...))
		}
		if c, _ := Parse(b); c.Time&ptsMask != c.Time || c.Duration < 0 {
			t.Errorf("%+v", c)
		}
	})
}

func TestDescriptorsPairByIDAndType(t *testing.T) {
	all, _ := ParseAll(section("06 fe00000100 0029" + opportunityStart + adEnd))
	if len(all) != 2 || all[0].Kind != In || all[0].Time != 0x110 {
		t.Fatalf("%+v", all)
	}
	open := []Command{{EventID: 2, Type: 0x30}, {EventID: 2, Type: 0x22}, all[1]}
	insert := Command{Kind: In, EventID: 9}
	got := []int{all[0].StartIn(open), all[0].StartIn(open[1:]), insert.StartIn(open)}
	if !slices.Equal(got, []int{0, -1, 2}) {
		t.Errorf("the ends belong to the breaks %d", got)
	}
}
