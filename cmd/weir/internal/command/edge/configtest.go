package edge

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
	"weir/cmd/weir/internal/cli"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/traffic/builtin"
	"weir/splitter"
)

// testConfig reports every error that starting with the configuration file would cause. It binds no socket.
func testConfig(file string, custom cli.Modes, w io.Writer) error {
	c := NewCustomConfig("weir", custom)
	parsed := c.Parse([]string{"-config", file})
	var warnings []string
	var pathErr error
	if parsed == nil {
		warnings, pathErr = c.checkPaths()
	}
	c.setLocalPaths()
	errs := c.allErrors(parsed, c.vod.CheckFolders(), pathErr) // a start or a reload accepts a missing folder
	for _, text := range slices.Concat(c.Ignored, c.warnings(), warnings) {
		fmt.Fprintf(w, "%s: warning: %s\n", file, c.Conceal(text))
	}
	if n := len(errs); n > 0 {
		return fmt.Errorf("%s has %s:\n%s", file, cli.Plural(n, "error"), strings.Join(errs, "\n"))
	}
	fmt.Fprintf(w, "%s is valid\n", file)
	return nil
}

// allErrors returns the message of every configuration error, sorted by line; errors without a line come first. parsed
// is the result of Parse, and more are those of other checks. It reads the files that flags name.
func (c *Config) allErrors(parsed error, more ...error) (texts []string) {
	if parsed != nil && len(c.Errors) == 0 {
		return []string{parsed.Error()}
	}
	all := slices.Clone(c.Errors)
	for _, err := range append([]error{
		c.validate(), c.validateModes(), c.Front.ReadFiles(), c.validateAdmission(),
	}, more...) {
		if err == nil {
			continue
		}
		for text := range strings.SplitSeq(err.Error(), "\n") {
			named := c.flagsIn(text)
			known := func(m cli.ConfigLineError) bool { return m.Err.Error() == text || slices.Contains(named, m.Flag) }
			if !slices.ContainsFunc(all, known) {
				all = append(all, cli.ConfigLineError{Line: c.lineOf(text, named), Err: errors.New(text)})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b cli.ConfigLineError) int { return cmp.Compare(a.Line, b.Line) })
	for _, m := range all {
		texts = append(texts, cli.ConfigLineError{Line: m.Line, Err: errors.New(c.Conceal(m.Err.Error()))}.Error())
	}
	return texts
}

// locate adds the file and the line to each validation error in err that the configuration file has caused, and removes
// the values of references.
func (c *Config) locate(err error) error {
	if err == nil || len(c.Settings) == 0 {
		return err
	}
	var errs []error
	for text := range strings.SplitSeq(err.Error(), "\n") {
		where := ""
		if line := c.lineOf(text, c.flagsIn(text)); line > 0 {
			where = fmt.Sprintf("%s: line %d: ", c.Flags.Lookup("config").Value, line)
		}
		errs = append(errs, errors.New(where+c.Conceal(text)))
	}
	return errors.Join(errs...)
}

// validateModes checks the flags of the modes with a dry run of their builders.
func (c *Config) validateModes() error {
	var errs []error
	for _, m := range c.modeChain() {
		if build := c.modeBuilders[m]; build != nil {
			_, err := build(modeEnv{Env: builtin.Env{Env: proxy.Env{Dry: true}}})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// validateAdmission reads and checks the files that the admission flags name.
func (c *Config) validateAdmission() error {
	_, err := c.newTrialGate()
	return err
}

// newTrialGate returns admission control that is never run.
func (c *Config) newTrialGate() (*admission.Gate, error) {
	return admission.New(admission.Config{
		Options: *c.Admission, Trusted: c.Front.Trusted(), Certificates: c.Front.ClientCA != "",
		Peers: proxy.Alone, Metrics: prometheus.NewRegistry(), Log: zap.NewNop(),
	})
}

var flagPattern = regexp.MustCompile(`(?:^|\s)-([a-z][\w.-]*\w)`)

// flagsIn returns the flags that an error message mentions.
func (c *Config) flagsIn(text string) (names []string) {
	for _, m := range flagPattern.FindAllStringSubmatch(text, -1) {
		if f := c.Flags.Lookup(m[1]); f != nil {
			names = append(names, f.Name)
		}
	}
	return names
}

// lineOf returns the line of the configuration file that caused the error message text. It uses the first of the named
// flags that the file sets, and returns 0 if there is none.
func (c *Config) lineOf(text string, named []string) int {
	for _, name := range named {
		for _, s := range c.Settings {
			if s.Name == name && c.IsFromFile(name) {
				return c.lineOfValue(s, text)
			}
		}
	}
	return 0
}

// lineOfValue returns the line of the value in s that caused the error message text. It validates each value alone and
// picks the first that gives the same error. If none does, it picks the last value that text quotes, or else the first
// value.
func (c *Config) lineOfValue(s *cli.ConfigEntry, text string) int {
	line := s.Values[0].Line
	if len(s.Values) == 1 {
		return s.Values[0].LineOf(text)
	}
	if c.isolated[s] == nil {
		for _, v := range s.Values {
			c.isolated[s] = append(c.isolated[s], validateIsolated(s.Name, v.Text, c.customModes))
		}
	}
	for i, a := range c.isolated[s] {
		if strings.Contains(a.err, text) {
			return s.Values[i].LineOf(text)
		}
		path, _, _ := strings.Cut(s.Values[i].Text, "=")
		if strings.Contains(text, " "+path+"=") ||
			slices.ContainsFunc(a.redacted, func(shown string) bool { return strings.Contains(text, " "+shown+":") }) {
			line = s.Values[i].Line
		}
	}
	return line
}

// A flagValidationResult is the result of validating one value of a repeatable flag without the others.
type flagValidationResult struct {
	err      string
	redacted []string // the value as error messages quote it, without secrets
}

func validateIsolated(flag, value string, custom cli.Modes) flagValidationResult {
	c := NewCustomConfig("weir", custom)
	if err := c.Flags.Set(flag, value); err != nil {
		return flagValidationResult{}
	}
	a := flagValidationResult{redacted: strings.Fields(c.Flags.Lookup(flag).Value.String())}
	if err := errors.Join(c.validate(), c.validateModes(), c.validateAdmission()); err != nil {
		a.err = err.Error()
	}
	return a
}

// checkPaths reports the pushes and fallbacks whose streams can never exist. Only weir config -test rejects them, so
// that they keep no edge from starting or reloading.
func (c *Config) checkPaths() (warnings []string, err error) {
	gate, gateErr := c.newTrialGate()
	if c.validate() != nil || c.validateModes() != nil || gateErr != nil {
		return nil, nil // allErrors reports these
	}
	balancer := origin.NewBalancer(*c.Origins, prometheus.NewRegistry(), zap.NewNop())
	library, err := splitter.NewVOD(*c.vod, balancer, zap.NewNop())
	if err != nil {
		return nil, err
	}
	canGetAnyPath := len(c.Origins.Origins) > 0 || !c.cluster.Off() || c.expectsAPISources()
	canPull := func(path string) bool {
		matches := func(source string) bool { _, ok := pathrule.Glob(path).Match(source); return ok }
		return canGetAnyPath || balancer.Source(path) || slices.ContainsFunc(balancer.Sources(), matches) ||
			c.lists.MayHave(path)
	}
	return splitter.CheckPaths(c.Flags, library, canPull, !gate.HasCredentials())
}
