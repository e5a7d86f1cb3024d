package m3u

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"unicode/utf8"

	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

// describe returns one line for each entry of a list, and for an error.
func describe(list []byte) string {
	var lines []string
	for r := NewReader(bytes.NewReader(list)); ; {
		e, err := r.Next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				lines = append(lines, err.Error())
			}
			return strings.Join(lines, "\n")
		}
		text := fmt.Sprint(e.Name, "|", e.Group, "|", e.TVGID, "|", e.Logo, "|", e.URL)
		if e.Header != nil || e.Program != 0 {
			text += fmt.Sprint(" ", e.Header, " ", e.Program)
		}
		if e.Problem != "" {
			text = fmt.Sprint(e.Line, ": ", e.Problem)
		}
		lines = append(lines, text)
	}
}

func TestReader(t *testing.T) {
	for list, want := range map[string]string{
		"#EXTM3U\n\n#EXTINF:-1,One\n# note\n u \nv":                                "One||||u\n||||v",
		`#EXTINF:-1 tvg-ID="a" group-title="b, c" tvg-logo='l',One, "2"` + "\nu":   `One, "2"|b, c|a|l|u`,
		"#EXTINF:0 tvg-id=a group-title=UK News tvg-logo=http://l/?a=b,One\nu":     "One|UK News|a|http://l/?a=b|u",
		"#EXTINF:-1 tvg-id= group-title=\"b,One\nu":                                "One|b|||u",
		`#extinf:-1 tvg-name="One"tvg-id="a"` + "\nu":                              "One||a||u",
		`#EXTINF:-1, tvg-id="a" group-title="b",One` + "\nu":                       "One|b|a||u",
		"#EXTINF:-1,A\n#EXTGRP:g\nu\n#EXTINF:-1,B\nv\n#EXTINF:1 group-title=h,\nw": "A|g|||u\nB|g|||v\n|h|||w",
		"#EXTINF:-1,T\xe9l\xe9\nu\n#EXTINF:-1,\xcc\xe8\xf0\nv":                     "Télé||||u\nМир||||v",
		"#EXTINF:-1,A\n#EXTINF:-1,B\nu\n#EXTINF:-1,C":                              "1: no URL\nB||||u\n4: no URL",
		"#KODIPROP:inputstream.adaptive.license_type=clearkey\nu\nv":               "2: DRM\n||||v",
		"#EXT-X-TARGETDURATION:2\n#EXTINF:2,\na.ts":                                ErrHLS.Error(),

		`#EXTINF:-1 tvg-id = "a" tvg-logo =l group-title= 'b, c',One` + "\nu": "One|b, c|a|l|u",
		`#EXTINF:-1, tvg-id = a b group-title = c,One = 1` + "\nu":            "One = 1|c|a b||u",
		"http://u:5%@h/100%/a%20b%2?c=%\nudp://[ff05::1%eth0]:1": "" +
			"||||http://u:5%25@h/100%25/a%20b%252?c=%\n||||udp://[ff05::1%eth0]:1",

		"#EXTVLCOPT:http-referrer=r\n#EXTVLCOPT:http-user-agent=\"a, b\"\n#EXTVLCOPT:program=5\nu\nv": "" +
			"||||u map[Referer:r User-Agent:a, b] 5\n||||v",
		"u|user-agent=a%20b&Host=h&Cookie=a%0D%0Ab&Origin=o": "||||u map[Origin:o User-Agent:a b] 0",
		`#EXTHTTP:{"cookie":"c"}` + "\nu":                    "||||u map[Cookie:c] 0",

		"#EXTINF:-1," + strings.Repeat("x", 2*maxLine) + "\nu\n" + strings.Repeat("y", 2*maxLine) + "\nv": "" +
			"2: line too long\n3: line too long\n||||v",
	} {
		if got := describe([]byte(list)); got != want {
			t.Errorf("%.100q\ngot  %q\nwant %q", list, got, want)
		}
	}
}

func TestEncodings(t *testing.T) {
	for name, list := range proxytest.TextEncodings("#EXTINF:-1,Télé\nu\n") {
		if got := describe(list); got != "Télé||||u" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestCodePageIsGuessedPerFile(t *testing.T) {
	f := func(charset *charmap.Charmap, names ...string) {
		t.Helper()
		list, err := charset.NewEncoder().String("#EXTINF:-1," + strings.Join(names, "\nu\n#EXTINF:-1,") + "\nu")
		proxytest.Must(t, err)
		if got, want := describe([]byte(list)), strings.Join(names, "||||u\n")+"||||u"; got != want {
			t.Errorf("got %.200q, want %.200q", got, want)
		}
	}
	f(charmap.Windows1251, "Ю", "ТВ 3", "Че", "MTVХ", "Первый канал")
	f(charmap.Windows1251, slices.Concat([]string{"Мир"}, slices.Repeat([]string{"One"}, maxLine/10), []string{"Ю"})...)
	f(charmap.Windows1252, "ÅÄÖ", "À la une", "Canção", "Télé Québec", "Südwest")
}

// FuzzReader checks that any entry can be written as exactly one entry.
func FuzzReader(f *testing.F) {
	f.Add([]byte("#EXTM3U\r\n#EXTINF:-1 tvg-id='a\"' group-title=b\xff,One\n#EXTVLCOPT:http-referrer=r\nu|Origin=o\n"))
	f.Fuzz(func(t *testing.T, list []byte) {
		r := NewReader(bytes.NewReader(list))
		for e, err := r.Next(); err == nil; e, err = r.Next() {
			out := Entry{Metadata: e.Metadata, Number: e.Number, URL: "u"}.Append(nil)
			again, err := NewReader(bytes.NewReader(out)).Next()
			if err != nil || again.URL != "u" || bytes.Count(out, []byte("\n")) != 2 || !utf8.Valid(out) {
				t.Fatalf("%q is read as %+v, %v", out, again, err)
			}
		}
	})
}

func TestAppendEntry(t *testing.T) {
	got := Entry{Metadata: source.Metadata{Name: "A \"b\",\nc", Group: "g"}, URL: "u"}.Append(nil)
	if want := `#EXTINF:-1 tvg-name="A 'b', c" group-title="g",A "b", c` + "\nu\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
