package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/admission"
	"weir/proxy"
)

// testConfig tells all that a start with this file would complain of. It binds nothing.
func testConfig(file string, w io.Writer) error {
	c := newConfig("weir")
	wrong := c.complaints(c.parse([]string{"-config", file}))
	for _, text := range c.passedOver {
		fmt.Fprintf(w, "%s: warning: %s\n", file, text)
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%s has %s:\n%s", file, counted(len(wrong), "mistake"), strings.Join(wrong, "\n"))
	}
	fmt.Fprintf(w, "%s is good\n", file)
	return nil
}

// complaints are all mistakes, in the order of the file's lines; those that the file does not
// make come first. It is given what parse has said, and reads the files that flags name.
func (c *config) complaints(parsed error) (texts []string) {
	if parsed != nil && len(c.wrong) == 0 {
		return []string{parsed.Error()}
	}
	all := slices.Clone(c.wrong)
	c.isolated = map[*setting][]alone{}
	for _, err := range []error{c.validate(), c.validateModes(), c.front.ReadFiles(), c.validateGate()} {
		if err == nil {
			continue
		}
		for text := range strings.SplitSeq(err.Error(), "\n") {
			named := c.flagsIn(text)
			known := func(m mistake) bool { return m.err.Error() == text || slices.Contains(named, m.flag) }
			if !slices.ContainsFunc(all, known) {
				all = append(all, mistake{line: c.lineOf(text, named), err: errors.New(text)})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b mistake) int { return cmp.Compare(a.line, b.line) })
	for _, m := range all {
		texts = append(texts, m.Error())
	}
	return texts
}

// validateModes reports what is wrong with the flags of the modes.
func (c *config) validateModes() error {
	var errs []error
	for _, m := range c.ladder() {
		if build := c.builds[m]; build != nil {
			_, err := build(proxy.Env{Dry: true})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// validateGate reads the files of the gate.
func (c *config) validateGate() error {
	_, err := admission.New(admission.Config{Options: *c.gate, Trusted: c.front.Trusted(), Certificates: c.front.ClientCA != "",
		Peers: proxy.Alone, Metrics: prometheus.NewRegistry(), Log: zap.NewNop()})
	return err
}

var flagForm = regexp.MustCompile(`(?:^|\s)-([a-z][\w.-]*\w)`)

// flagsIn returns the flags that a message names.
func (c *config) flagsIn(text string) (names []string) {
	for _, m := range flagForm.FindAllStringSubmatch(text, -1) {
		if c.fs.Lookup(m[1]) != nil {
			names = append(names, m[1])
		}
	}
	return names
}

// lineOf is the line that a message is about: where the first flag stands that it names. 0 is none.
func (c *config) lineOf(text string, named []string) int {
	for _, name := range named {
		for _, s := range c.settings {
			if s.name == name {
				return c.lineOfValue(s, text)
			}
		}
	}
	return 0
}

// lineOf is the line of the value that causes the message by itself, or else of the last one that
// the message shows.
func (c *config) lineOfValue(s *setting, text string) int {
	line := s.values[0].line
	if len(s.values) == 1 {
		return line
	}
	if c.isolated[s] == nil {
		for _, v := range s.values {
			c.isolated[s] = append(c.isolated[s], newAlone(s.name, v.text))
		}
	}
	for i, a := range c.isolated[s] {
		if strings.Contains(a.wrong, text) {
			return s.values[i].line
		}
		if slices.ContainsFunc(a.shown, func(shown string) bool { return strings.Contains(text, " "+shown+":") }) {
			line = s.values[i].line
		}
	}
	return line
}

// An alone is one value of several, as if it were the only one.
type alone struct {
	wrong string
	shown []string // how messages show it, without secrets
}

func newAlone(flag, value string) alone {
	c := newConfig("weir")
	if err := c.fs.Set(flag, value); err != nil {
		return alone{}
	}
	a := alone{shown: strings.Fields(c.fs.Lookup(flag).Value.String())}
	if err := errors.Join(c.validate(), c.validateGate()); err != nil {
		a.wrong = err.Error()
	}
	return a
}
