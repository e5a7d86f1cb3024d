package teletext

import (
	"bytes"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"github.com/asticode/go-astisub"

	"weir/proxy/proxytest"
	"weir/splitter/internal/media"
)

func nibbles(values ...int) (b []byte) {
	for _, v := range values {
		b = append(b, hammingCodes[v&15])
	}
	return b
}

// unit returns the data unit of a packet in magazine 8, unless number has another in its second byte.
func unit(number int, data []byte) []byte {
	b := append(nibbles(number>>8|number&1<<3, number>>1), data...)
	b = append(b, bytes.Repeat([]byte{' '}, 2+columns-len(b))...)
	for i := range b {
		b[i] = bits.Reverse8(b[i])
	}
	return append([]byte{3, 44, 0xe7, 0xe4}, b...)
}

const keepRows, serial = 0x100, 0x200 // beside the national option, in the flags of header

func header(page, flags int) []byte {
	control := int(bits.Reverse8(byte(flags&7))>>4) | flags/serial&1
	return unit(page&0x700, nibbles(page, page>>4, 0, 8&^(flags/keepRows<<3), 0, 8, 7, control))
}

func row(number int, text string) []byte {
	b := []byte(text)
	for i, c := range b {
		b[i] |= byte(bits.OnesCount8(c)+1) % 2 << 7
	}
	return unit(number, b)
}

func boxed(number int, text string) []byte { return row(number, "\x0b\x0b"+text+"\x0a\x0a") }

// triplets returns a packet with the designation code 0.
func triplets(number int, values ...int) []byte {
	b := nibbles(0)
	for i := range 13 {
		v := 63 | 0x1f<<6
		if i < len(values) {
			v = values[i]
		}
		b = append(b, encodeTriplet(v)...)
	}
	return unit(number, b)
}

func encodeTriplet(v int) []byte {
	code := uint(v&1<<2 | v>>1&7<<4 | v>>4&127<<8 | v>>11<<16)
	for i, covered := range []uint{0x555555, 0x666666, 0x787878, 0x007f80, 0x7f8000, 0xffffff} {
		code |= uint(bits.OnesCount(code&covered)+1) % 2 << min(1<<i-1, 23)
	}
	return []byte{byte(code), byte(code >> 8), byte(code >> 16)}
}

func enhancement(address, mode int, data byte) int { return address | mode<<6 | int(data)<<11 }

// decode passes each unit in its own PES packet, whose PTS is its index, and returns the cues of page 888.
func decode(language string, units ...[]byte) string {
	var got []string
	d := NewDecoder(0x888, language, func(pts int64, c media.Cue) {
		got = append(got, fmt.Sprint(pts, c.Settings, ":", c.Text))
	})
	for i, u := range units {
		d.Decode(append([]byte{0x10}, u...), int64(i))
	}
	return strings.Join(got, "|")
}

func TestPages(t *testing.T) {
	f := func(name, language, want string, units ...[]byte) {
		t.Helper()
		if got := decode(language, units...); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	start, end, hello := header(0x888, 0), header(0x8ff, 0), boxed(20, "Hello")
	f("shown, repeated and cleared", "", "0:Hello|4:", start, hello, start, hello, start, end)
	f("unfinished", "", "", start, hello)
	f("markup and attributes", "", "0:a &lt; b\nc &amp; d", start, boxed(22, "c\x03&  d"), boxed(20, "a < b"), end)
	f("at the top", "", "0line:0:Up", start, boxed(2, "Up"), end)
	f("outside the box", "", "0:in", start, row(20, "out\x0b\x0bin\x0a\x0aout"), end)
	f("below double height", "", "0:Tall", start, row(20, "\x0d\x0b\x0bTall"), boxed(21, "Tall"), end)
	f("added row", "", "0:Hello|2:Hello\nyou", start, hello, header(0x888, keepRows), boxed(22, "you"), end)
	f("another page", "", "0:Hello", start, hello, header(0x889, 0), boxed(22, "no"), end)
	f("parallel mode", "", "0:Hello", start, header(0x188, 0), boxed(0x100|22, "no"), hello, end)
	f("serial mode", "", "0:Hello", header(0x888, serial), hello, header(0x100, serial))
	f("Polish", "pl", "0:Łódź", start, boxed(20, "]_d~"), end)
	f("Estonian without its option", "et", "0:Tere", start, boxed(20, "Tere"), end)
	f("Russian without its option", "ru", "0:Язык", start, boxed(20, "Qz&k"), end)
	f("Hebrew, by a packet 29", "", "", triplets(29, 0x55<<7), header(0x888, 5), hello, end)
	f("Greek", "el", "0:Γεια", header(0x888, 7), boxed(20, "Ceia"), end)
	f("Russian, by a packet 29", "", "1:Язык", triplets(29, 0x24<<7), header(0x888, 4), boxed(20, "Qz&k"), end)
	f("packet 26", "", "0:Él ♪ @", start, triplets(26, enhancement(60, 4, 0), enhancement(2, 0x12, 'E'),
		enhancement(5, 0x0f, 0x55), enhancement(7, 0x10, '*')), boxed(20, "El # *"), end)

	corrected, damaged := bytes.Clone(start), bytes.Clone(hello)
	corrected[6] ^= 0x10
	damaged[9] ^= 0x10
	f("bit errors", "", "0:H llo", corrected, damaged, end)
}

func TestTripletErrors(t *testing.T) {
	const want = 0x2a5c3
	for i := range 24 {
		b := encodeTriplet(want)
		b[i/8] ^= 1 << (i % 8)
		if got, ok := hamming2418(b); !ok || got != want {
			t.Errorf("bit %d is wrong: %#x, %v", i, got, ok)
		}
		b[(i/8+1)%3] ^= 4
		if _, ok := hamming2418(b); ok {
			t.Errorf("bit %d and another are wrong, and pass", i)
		}
	}
}

// The letters of the national options, the rows and the times agree with go-astisub.
func TestAgainstAstisub(t *testing.T) {
	var ts bytes.Buffer
	var got []string
	d := NewDecoder(0x888, "", func(pts int64, c media.Cue) {
		if c.Text != "" {
			got = append(got, fmt.Sprint(pts/90, " ", c.Text))
		}
	})
	letters := []string{
		"#$@", "@[\\]`{|}~", "@[\\]^`{|}~", "#@\\`{|}~", "#$@[\\]^`{|}~", "#@[\\]^_`{|}~", "$@[\\]^_`{|}~", "",
	}
	for option, text := range letters {
		pts := int64(option) * 90000
		payload := slices.Concat([]byte{0x10}, header(0x888, option), boxed(22, text), boxed(20, text))
		d.Decode(payload, pts)
		ts.Write([]byte{0x47, 0x42, 0, 0x10 | byte(option), 0, 0, 1, 0xbd, 0, 178, 0x84, 0x80, 36})
		ts.Write([]byte{0x21, 0, byte(pts>>14) | 1, byte(pts >> 7), byte(pts<<1) | 1})
		ts.Write(append(bytes.Repeat([]byte{0xff}, 31), payload...))
	}
	options := astisub.TeletextOptions{PID: 0x200, Page: 888}
	reference, err := astisub.ReadFromTeletext(bytes.NewReader(ts.Bytes()), options)
	proxytest.Must(t, err)
	var want []string
	for _, item := range reference.Items {
		if len(item.Lines) == 2 {
			want = append(want, fmt.Sprint(item.StartAt.Milliseconds(), " ", item.Lines[0], "\n", item.Lines[1]))
		}
	}
	if len(want) != 7 || !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func FuzzDecoder(f *testing.F) {
	f.Add(slices.Concat([]byte{0x10}, triplets(29, 0x24<<7), header(0x888, 4),
		triplets(26, enhancement(60, 4, 0), enhancement(2, 0x12, 'E')), boxed(20, "a < b")))
	f.Fuzz(func(t *testing.T, payload []byte) {
		d := NewDecoder(0x888, "", func(_ int64, c media.Cue) {
			if strings.ContainsAny(c.Text, "<>\x00") || strings.Contains(c.Text, "\n\n") {
				t.Errorf("the cue text is %q", c.Text)
			}
		})
		d.Decode(payload, 0)
		d.Flush()
	})
}
