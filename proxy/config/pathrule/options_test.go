package pathrule

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

type camera struct {
	always  bool
	name    string
	max     int
	headers []string
}

func (c *camera) options() Options {
	return Options{
		{Name: "always", Kind: Switch, Value: Bool(&c.always), Help: "pull without viewers"},
		{Name: "name", Value: String(&c.name), Arg: "TEXT"},
		{Name: "max", Value: Count(&c.max, 9), Arg: "N"},
		{Name: "header", Kind: Headers, Value: Strings(&c.headers), Arg: "Name: value"},
	}
}

func TestParse(t *testing.T) {
	var got camera
	problems := got.options().Parse("always,, name=a%2Cb=c,max=3,header=A: 1,header=B: 2,")
	if want := (camera{true, "a,b=c", 3, []string{"A: 1", "B: 2"}}); problems != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, problems, want)
	}
}

func TestParseErrors(t *testing.T) {
	for text, want := range map[string]string{
		"always=no":     "always: takes no value",
		"name=a,name=b": "name: given twice",
		"name=50%":      "name: write a literal % as %25",
		"max=0,name=":   "max: must be a number from 1 to 9\nname: is empty",
		"weight=1":      "weight: only for an origin",
		"nmae=a":        "nmae: unknown option; use always, name, max or header",
		"s3cret":        "an option: unknown option; use always, name, max or header, and write any other # as %23",
	} {
		options := new(camera).options().Rejecting(Options{{Name: "weight"}, {Name: "max"}}, "only for an origin")
		options.Find("name").Check = func(value string) error {
			if value == "" {
				return errors.New("is empty")
			}
			return nil
		}
		if got := fmt.Sprint(errors.Join(options.Parse(text)...)); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestApplyNamesNoUnknownOption(t *testing.T) {
	if err := new(camera).options().Apply("always,secret"); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}

func TestExtractWithLastWins(t *testing.T) {
	var c camera
	unknown, problems := c.options().LastWins().Extract("max=1,ttl=%34,max=2,plain")
	if c.max != 2 || problems != nil || !slices.Equal(unknown, []string{"ttl=%34", "plain"}) {
		t.Errorf("got max=%d, %q, %v", c.max, unknown, problems)
	}
}

func TestUsage(t *testing.T) {
	const want = "Options follow a #, separated by commas: " +
		"always (pull without viewers), name=TEXT, max=N, header=Name: value (repeatable)"
	if got := new(camera).options().Usage(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzFormatInvertsParse(f *testing.F) {
	f.Add("always,name=a%2C%20%23%40,max=3,header=A: 1,header")
	f.Fuzz(func(t *testing.T, text string) {
		var first, second camera
		if first.options().Parse(text) != nil {
			return
		}
		problems := second.options().Parse(strings.Join(first.options().Format(), ","))
		if problems != nil || !reflect.DeepEqual(first, second) {
			t.Errorf("%+v became %+v, %v", first, second, problems)
		}
	})
}

func TestSplit(t *testing.T) {
	if got := EscapeSpaces(" /a  b c#fallback=/d e , /f /g "); got != "/a%20%20b%20c#fallback=/d%20e , /f /g" {
		t.Errorf("EscapeSpaces = %q", got)
	}
	if got := SplitEntries("/a b=c /d e=f g"); !slices.Equal(got, []string{"/a b=c", "/d e=f g"}) {
		t.Errorf("SplitEntries = %q", got)
	}
}
