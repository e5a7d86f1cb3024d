package deflate

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// The lengths of one of Weir's own tokens, and of a JWT with an RSA signature.
const shortToken, longToken = 104, 800

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// signedPlaylist returns two hours of segments with a token of the given length.
func signedPlaylist(tokenLength int) (b []byte) {
	token := randomBytes(tokenLength / 2)
	for n := range 3600 {
		b = time.Unix(1.8e9+int64(2*n), 0).UTC().AppendFormat(append(b, "#EXT-X-PROGRAM-DATE-TIME:"...), time.RFC3339)
		b = fmt.Appendf(b, "\n#EXTINF:2.000,\nseg-%d.m4s?token=%x\n", n, token)
	}
	return b
}

// roundTrip checks that package gzip decodes the stream of the pieces, and returns its size.
func roundTrip(t *testing.T, pieces ...[]byte) int {
	t.Helper()
	var s Stream
	var stream []byte
	for i, piece := range pieces {
		stream = s.Append(stream, piece, i == len(pieces)-1)
	}
	z, err := gzip.NewReader(bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	want := bytes.Join(pieces, nil)
	if got, err := io.ReadAll(z); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%d bytes decode to %d: %v", len(want), len(got), err)
	}
	return len(stream)
}

func FuzzAppend(f *testing.F) {
	f.Add([]byte{}, []byte{})
	f.Add([]byte("a"), []byte("aaaaaaaaaaaaaaaaaaaaab"))
	f.Add(randomBytes(5000), []byte("abcdabcdabc"))
	f.Fuzz(func(t *testing.T, first, second []byte) { roundTrip(t, first, second) })
}

func TestEveryLength(t *testing.T) {
	for length := range 3 * maxMatch {
		roundTrip(t, bytes.Repeat([]byte{0xff}, length))
	}
}

// Each distance code is tried at both of its ends, and so is the end of the window.
func TestEveryDistanceCode(t *testing.T) {
	word := randomBytes(100)
	for power := 1; power <= maxDistance; power *= 2 {
		for _, distance := range []int{power, power + 1, power * 3 / 2, power*3/2 + 1} {
			period := append(bytes.Clone(word), make([]byte, distance)...)[:distance]
			once, again := roundTrip(t, period), roundTrip(t, bytes.Repeat(period, 1+len(word))[:distance+len(word)])
			if isMatched := again < once+len(word)/2; isMatched != (distance <= maxDistance) {
				t.Errorf("at a distance of %d, a repetition takes %d bytes", distance, again-once)
			}
		}
	}
}

// A length of 257 at the end of the window has the longest code. Each literal before it shifts it by another bit.
func TestLongestMatchCodeAtEveryBitOffset(t *testing.T) {
	word := randomBytes(maxMatch - 1)
	far := slices.Concat(word, make([]byte, maxDistance-len(word)))
	for literals := range 32 {
		shift := make([]byte, literals)
		for i := range shift {
			shift[i] = byte(200 + i) // nine bits each
		}
		once, again := roundTrip(t, shift, far), roundTrip(t, shift, slices.Concat(far, word))
		if again > once+len(word)/2 {
			t.Errorf("after %d literals, a repetition takes %d bytes", literals, again-once)
		}
	}
}

func TestSignedPlaylistShrinks(t *testing.T) {
	text := signedPlaylist(shortToken)
	if size := roundTrip(t, text); size > len(text)/15 {
		t.Errorf("%d bytes become %d", len(text), size)
	}
}

func BenchmarkAppend(b *testing.B) {
	for _, length := range []int{shortToken, longToken} {
		b.Run(fmt.Sprint("token=", length), func(b *testing.B) { benchmarkEncoders(b, signedPlaylist(length)) })
	}
}

func benchmarkEncoders(b *testing.B, text []byte) {
	b.Run("deflate", func(b *testing.B) {
		var out []byte
		for b.Loop() {
			out = new(Stream).Append(out[:0], text, true)
		}
		b.ReportMetric(float64(len(out)), "bytes")
	})
	b.Run("gzip.BestSpeed", func(b *testing.B) {
		var out bytes.Buffer
		z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed)
		for b.Loop() {
			out.Reset()
			z.Reset(&out)
			z.Write(text)
			z.Close()
		}
		b.ReportMetric(float64(out.Len()), "bytes")
	})
}
