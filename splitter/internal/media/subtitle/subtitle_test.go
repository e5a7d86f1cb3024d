package subtitle

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/Eyevinn/mp4ff/mp4"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/encoding/unicode"

	"weir/splitter/internal/media"
)

func cue(start, end time.Duration, settings, text string) media.Cue {
	return media.Cue{Start: start * time.Second, End: end * time.Second, Settings: settings, Text: text}
}

const (
	srt = "\uFEFF1\r\n00:00:05,000 --> 00:00:06,000 X1:1\r\n" +
		"{\\an8}<font color=\"red\">Tom & <i>Jerry</i></font>\r\n\r\n" +
		"2\r\n00:00:01,000 --> 00:00:02,000\r\n<b>a</b> <u>b</u>\r\n\r\n1 < 2 --> 3\r\n\r\n" +
		"3\r\n00:00:07,000 -->\r\nlost\r\n\r\n4\r\n00:00:08.000 --> 00:00:09.000\r\n1984\r\n"
	vtt = "WEBVTT\nX-TIMESTAMP-MAP=LOCAL:00:00:01.000,MPEGTS:900000\n\nSTYLE\n::cue {}\n\n" +
		"id\n00:01.000 --> 00:02.000 line:0 align:left\n<v Ann>a &gt; b\nNOTE this\n\nNOTE comment\n"
)

func TestParse(t *testing.T) {
	f, err := Parse([]byte(srt))
	want := []media.Cue{
		cue(1, 2, "", "<b>a</b> <u>b</u>\n1 &lt; 2 --&gt; 3"), cue(5, 6, "line:0", "Tom &amp; <i>Jerry</i>"),
		cue(8, 9, "", "1984"),
	}
	if err != nil || !slices.Equal(f.Cues, want) || fmt.Sprint(f.Damage) != "the cue in line 12 has no end time" {
		t.Errorf("SRT: %q, %v, %v", f.Cues, f.Damage, err)
	}
	f, err = Parse([]byte(vtt))
	want = []media.Cue{cue(1, 2, "line:0 align:left", "<v Ann>a &gt; b\nNOTE this")}
	if err != nil || !slices.Equal(f.Cues, want) || *f.Map != (TimestampMap{time.Second, 900000}) {
		t.Errorf("WebVTT: %q, %v, %v", f.Cues, f.Map, err)
	}
	for text, want := range map[string]string{
		"WEBVTT\n":                  "<nil>",
		"<html>":                    "no SRT, WebVTT or ASS cues",
		"0:2 --> 0:1\na":            "ends before it starts",
		"0:x --> 0:1\na":            "invalid time",
		"WEBVTT\nX-TIMESTAMP-MAP=x": "X-TIMESTAMP-MAP is invalid",
		"0:1 --> 0:2\n" + strings.Repeat("a", 5e3): "longer than",
		strings.Repeat("a", MaxFileSize+1):         "larger than",
	} {
		if _, err := Parse([]byte(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.30q: %v, want %s", text, err, want)
		}
	}
}

func TestWebVTTAcrossPTSWrap(t *testing.T) {
	const wrap = 95443 // 2^33 ticks are 95443.717 s
	cues := []media.Cue{cue(1, 2, "", "old"), cue(wrap-1, wrap+3, "region:a line:0", "a\n\n-->\xff")}
	_, first, _ := bytes.Cut(AppendWebVTT(nil, cues, (wrap-1)*time.Second, (wrap+1)*time.Second), []byte("\n\n"))
	second := string(AppendWebVTT(nil, cues, (wrap+1)*time.Second, (wrap+3)*time.Second))
	if second != "WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:25408,LOCAL:26:30:44.000\n\n"+string(first) ||
		!strings.HasSuffix(second, "\n26:30:42.000 --> 26:30:46.000 line:0\na\n--&gt;\uFFFD\n\n") {
		t.Errorf("%s\n%s", first, second)
	}
}

func TestWVTTSplitsOverlappingCues(t *testing.T) {
	cues := []media.Cue{cue(9, 12, "", "one"), cue(11, 13, "line:0", "two"), cue(15, 20, "", "three")}
	data := append(WVTTInit("de"), WVTTSegment(7, cues, 10*time.Second, 16*time.Second)...)
	f, err := mp4.DecodeFile(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	samples, _ := f.Segments[0].Fragments[0].GetFullSamples(f.Init.Moov.Mvex.Trex)
	got := f.Init.Moov.Trak.Mdia.Mdhd.GetLanguage()
	for _, s := range samples {
		got += fmt.Sprintf(" %d+%d", s.DecodeTime, s.Dur)
		for _, word := range []string{"one", "two", "three", "line:0", "vtte"} {
			if bytes.Contains(s.Data, []byte(word)) {
				got += " " + word
			}
		}
	}
	if got != "deu 10000+1000 one 11000+1000 one two line:0 12000+1000 two line:0 13000+2000 vtte 15000+1000 three" {
		t.Error(got)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(srt))
	f.Add([]byte(vtt))
	f.Add([]byte("[Events]\nDialogue: 0,0:1,0:2,,,,,,,a"))
	f.Fuzz(func(t *testing.T, data []byte) {
		file, _ := Parse(data)
		WVTTSegment(0, file.Cues, 0, time.Minute)
		segment := AppendWebVTT(nil, file.Cues, 0, time.Minute)
		if again, err := Parse(segment); err != nil || !utf8.Valid(segment) || len(again.Cues) > len(file.Cues) {
			t.Errorf("%v in %q", err, segment)
		}
	})
}

func TestScriptOfUnknownLanguage(t *testing.T) {
	for text, encodings := range map[string][]encoding.Encoding{
		"Schöne Grüße. Informação, não é? Été à Noël.":   {charmap.Windows1252},
		"Привет, как твои дела? Он сегодня не придет.":   {charmap.Windows1251, charmap.KOI8R},
		"Καλημέρα, τι κάνετε; Δεν θα έρθει το απόγευμα.": {charmap.Windows1253},
		"Άννα, έλα εδώ. Άργησες πάλι.":                   {charmap.Windows1253, charmap.ISO8859_7},
		"Proszę, weź tę książkę. Już idę, byłeś tam?":    {charmap.Windows1250, charmap.ISO8859_2},
		"Děkuji, už přijdu. Můžeš počkat?":               {charmap.Windows1250},
		"Hayır, teşekkür ederim, değil mi?":              {charmap.Windows1254},
		"Ačiū, aš nežinau, ką ji norėjo.":                {charmap.Windows1257},
		"שלום, מה אתה עושה היום? הוא לא יבוא אלינו.":     {charmap.Windows1255},
		"مرحبا، ماذا تفعل اليوم؟ لن يأتي إلى المنزل.":    {charmap.Windows1256},
		"สวัสดี วันนี้อากาศร้อนมาก เราจะไปทำงานกัน":      {charmap.Windows874},
		"今日はいい天気ですね。あなたの名前は何ですか。":                        {japanese.ShiftJIS, japanese.EUCJP},
		"안녕하세요. 오늘은 날씨가 좋아요. 어디에 가는 길이에요?":               {korean.EUCKR},
		"你好，我不知道他今天是不是去了你的家。":                            {simplifiedchinese.GBK, traditionalchinese.Big5},
	} {
		for _, e := range encodings {
			data, _ := e.NewEncoder().Bytes([]byte(text))
			if got, _ := ToUTF8(data, ""); string(got) != text {
				t.Errorf("%v: %q, want %q", e, got, text)
			}
		}
	}
	if got, _ := ToUTF8([]byte("a\r\r\nb"), ""); string(got) != "a\nb" {
		t.Errorf("CR CR LF becomes %q", got)
	}
}

func TestToUTF8(t *testing.T) {
	for _, c := range []struct {
		tag, text string
		encoding  encoding.Encoding
	}{
		{"", "Grüße", charmap.Windows1252}, {"pl", "Proszę, śpią", charmap.Windows1250},
		{"pl", "Proszę, śpią", charmap.ISO8859_2}, {"ru", "Привет, это она", charmap.Windows1251},
		{"ru", "Привет, это она", charmap.KOI8R}, {"sr", "Šta ćeš, čoveče", charmap.Windows1250},
		{"en", "Привет, это она", charmap.Windows1251},
		{"ar", "مرحبا", charmap.Windows1256}, {"tr", "Işık", charmap.Windows1254},
		{"ja", "こんにちは", japanese.ShiftJIS}, {"zh", "我们是朋友", simplifiedchinese.GBK},
		{"zh-TW", "我們是朋友", traditionalchinese.Big5}, {"zh", "我們是朋友", traditionalchinese.Big5},
		{"ru", "1 Привет", unicode.UTF16(unicode.BigEndian, unicode.UseBOM)}, {"ja", "こんにちは", unicode.UTF8},
	} {
		data, _ := c.encoding.NewEncoder().Bytes([]byte(c.text))
		if got, _ := ToUTF8(data, c.tag); string(got) != c.text {
			t.Errorf("%s in %v: %q, want %q", c.tag, c.encoding, got, c.text)
		}
	}
}

func FuzzCEA608(f *testing.F) {
	const popOn = "\x94\x20\x94\x20\x94\x2e\x94\x50Tom & \x94\x70Jose\x92\x21\x91\x37\x1c\x20CC2!"
	for pairs, want := range map[string]string{
		popOn:                      "",
		popOn + "\x94\x2f\x94\x2f": "Tom &amp;\nJosÉ♪",
		popOn + "\x94\x2f\x94\x2c": "",
		"\x14\x25one\x00\x14\x2d\x14\x70two\x00\x14\x2dca\x7e\x2a": "two\ncañá",
	} {
		var d CEA608Decoder
		if d.Decode([]byte(pairs)); d.Text() != want {
			f.Errorf("%q: %q, want %q", pairs, d.Text(), want)
		}
		f.Add([]byte(pairs))
	}
	f.Fuzz(func(t *testing.T, pairs []byte) {
		var d CEA608Decoder
		if d.Decode(pairs); len(d.Text()) > MaxCueSize {
			t.Errorf("%d bytes of text", len(d.Text()))
		}
	})
}

func TestTextAsPeopleSaveIt(t *testing.T) {
	const start = "1\n0:01,5 --> 0:02\n"
	const ass = "[Script Info]\n[Events]\nComment: 0\nDialogue: 0,0:00:01.50,0:00:02.00,Default,,0,0,0,,"
	for file, want := range map[string]string{
		start + "\nOne\n\n\n\n2\n\n0:03 --> 0:04\n\nTwo": "One",
		start + "<I>a<br/>b":                             "<i>a</i>\n<i>b</i>",
		start + "{y:i}<<Oui>> x<y &amp; z":               "&lt;&lt;Oui&gt;&gt; x&lt;y &amp; z",
		ass + `{\b1}Yes, sir\N<i>`:                       "Yes, sir\n&lt;i&gt;",
	} {
		f, err := Parse([]byte(file))
		if err != nil || f.Cues[0].Text != want || f.Cues[0].Start != 1500*time.Millisecond {
			t.Errorf("%q: %q, %v", file, f.Cues, err)
		}
	}
}
