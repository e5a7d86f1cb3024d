package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
)

// A YAMLFlagSchema describes the structured YAML form of a repeatable flag whose values are PATH=URL#option,option. The
// file may then have a map from paths to URLs, or to maps of options. Each entry is converted to one value of the flag,
// so both forms share their validation.
type YAMLFlagSchema struct {
	Path      FlagPathSyntax
	TargetKey string // the key of what follows PATH=: "url" or "file"
	ListKey   string // a List field that can replace TargetKey, and that a list under a path stands for
	Fields    []SchemaField
	// ExpandsAuthority expands a plain value with a reference in its credentials or its host, even without expandKey.
	// Set it only if the flag rejects such a value otherwise.
	ExpandsAuthority bool
	// RepeatsPath makes a list under a path stand for several entries with that path.
	RepeatsPath bool
	// JoinsTargets lets TargetKey have a list, which stands for its items separated by commas.
	JoinsTargets bool
	// HasOptionalTarget is for a flag that takes PATH or PATH#TargetKey=VALUE, and possibly other options.
	HasOptionalTarget bool
	// HasOnlyOptions is for a flag that takes PATH#option,option. It has no TargetKey, and a plain value under a path
	// is the text of its options.
	HasOnlyOptions bool
}

// A FlagPathSyntax says how a flag's value begins.
type FlagPathSyntax int

// The kinds of FlagPathSyntax.
const (
	NoPath      FlagPathSyntax = iota // with the URL; the entries are a list
	EscapedPath                       // with a percent-encoded path
	LiteralPath                       // with a path that is not decoded
)

// A SchemaField is one key of a structured entry.
type SchemaField struct {
	Key    string
	Kind   SchemaFieldKind
	Option string          // its name after the #, if that differs from Key; it is accepted as a key too
	Item   *YAMLFlagSchema // of each entry of a Backups field

	isLiteral bool // see pathrule.Option
}

// A SchemaFieldKind says what a key's value may be, and how it becomes options.
type SchemaFieldKind int

// The kinds of SchemaField.
const (
	Text       SchemaFieldKind = iota // name=value
	Switch                            // a boolean, for an option without a value
	Toggle                            // a boolean, for an option that false overrides
	List                              // one or more values, each of which repeats the option
	Headers                           // a List of "Name: value", or a map
	Backups                           // a list of nested entries
	Credential                        // username or password, which go into the URL
)

// OptionFields returns a field for each of the options.
func OptionFields(options pathrule.Options) (fields []SchemaField) {
	kinds := map[pathrule.Kind]SchemaFieldKind{
		pathrule.Text: Text, pathrule.Switch: Switch, pathrule.Lax: Switch, pathrule.Toggle: Toggle,
		pathrule.List: List, pathrule.Headers: Headers,
	}
	for _, o := range options {
		f := SchemaField{Key: cmp.Or(o.Key, o.Name), Option: o.Name, Kind: kinds[o.Kind], isLiteral: o.IsLiteral}
		if o.Nested != nil {
			f.Kind, f.Item = Backups, &YAMLFlagSchema{TargetKey: "url", Fields: URLFields(options.Select(o.Nested...))}
		}
		fields = append(fields, f)
	}
	return fields
}

// URLFields is like OptionFields, and adds the keys for the credentials of a URL.
func URLFields(options pathrule.Options) []SchemaField {
	credentials := []SchemaField{{Key: "username", Kind: Credential}, {Key: "password", Kind: Credential}}
	return append(credentials, OptionFields(options)...)
}

// commonGuesses maps keys that other programs use to the right ones.
var commonGuesses = map[string]string{
	"source": "url", "src": "url", "urls": "url", "folder": "url", "dir": "url", "title": "name",
	"display_name": "name", "user": "username",
	"pass": "password", "rtspTransport": "transport", "rtsp_transport": "transport", "sourceOnDemand": "always",
	"sourceFingerprint": "fingerprint", "fallback": "backups", "tvg-logo": "logo", "group-title": "group",
	"return": "status", "deny": "status", "rewrite": "redirect", "valid_referers": "referer",
	"add_header": "response-header",
}

// shapeError explains how the entries under the key name are written.
func (s *YAMLFlagSchema) shapeError(name string) error {
	if s.Path == NoPath {
		return fmt.Errorf(`%s is a list; begin each entry with "- %s: "`, name, s.TargetKey)
	}
	if s.HasOnlyOptions {
		return fmt.Errorf(`%s is a map; write each entry as "/PATH:" with keys such as %s below it`,
			name, s.Fields[0].Key)
	}
	return fmt.Errorf(`%s is a map; write each entry as "/PATH: %s", or as "/PATH:" with keys such as %s below it`,
		name, strings.ToUpper(s.TargetKey), s.TargetKey)
}

// A yamlPair is one key of a YAML mapping with its value, both without aliases.
type yamlPair struct{ key, value *yaml.Node }

// A yamlEntryConverter converts one structured entry to the value of a flag.
type yamlEntryConverter struct {
	*yamlFlattener
	value yamlValue
}

// isEntry reports whether the mapping n, which stands under the key name, is one entry with a path key or no path at
// all. If not, its keys are paths or nested flags.
func (f *yamlFlattener) isEntry(s *YAMLFlagSchema, name string, n *yaml.Node, isListItem bool) bool {
	pairs := f.pairs(n)
	hasKey := func(matches func(string) bool) bool {
		return slices.ContainsFunc(pairs, func(p yamlPair) bool { return matches(p.key.Value) })
	}
	if s.Path != NoPath {
		return hasKey(func(key string) bool { return key == s.TargetKey || key == "path" })
	}
	hasTarget := hasKey(func(key string) bool { return key == s.TargetKey })
	hasFlag := hasKey(func(key string) bool { return f.flags[name+"."+key] != "" || findRenamed(name+"."+key) != "" })
	return isListItem && (hasTarget || (len(pairs) > 0 && !hasFlag))
}

// isPath reports whether a key under a structured flag is a path. One without a slash may also be a misspelled flag,
// so its value must look like an entry.
func isPath(key string, value *yaml.Node) bool {
	if strings.Contains(key, "://") { // a list item with ": " in it, or a URL and a path in the wrong order
		return false
	}
	return strings.HasPrefix(key, "/") || value.Kind != yaml.ScalarNode || strings.Contains(value.Value, "://") ||
		strings.Contains(value.Value, "${")
}

// readEntries adds the value n of the key path as values of the flag name.
func (f *yamlFlattener) readEntries(s *YAMLFlagSchema, name string, path, n *yaml.Node) {
	if !s.RepeatsPath || n.Kind != yaml.SequenceNode {
		f.readEntry(s, name, path, n)
		return
	}
	for _, item := range f.items(n) {
		key := *path
		key.Line = item.Line // for errors
		f.readEntry(s, name, &key, item)
	}
}

// readEntry adds the entry n as a value of the flag name. path is its key, or nil if it has none.
func (f *yamlFlattener) readEntry(s *YAMLFlagSchema, name string, path, n *yaml.Node) {
	r := &yamlEntryConverter{
		f, yamlValue{Line: cmp.Or(path, n).Line, isStructured: true, optionLines: map[string]int{}},
	}
	pairs := r.entryPairs(s, n)
	if path == nil && s.Path != NoPath {
		if i := slices.IndexFunc(pairs, func(p yamlPair) bool { return p.key.Value == "path" }); i >= 0 {
			path = pairs[i].value
			pairs = slices.Delete(pairs, i, i+1)
		} else {
			r.fail(n, errors.New("path is missing"))
		}
	}
	if r.value.Text = r.target(s, pairs, ""); path != nil {
		r.value.Text = r.withPath(s, path, r.value.Text)
	}
	r.value.isMerged = f.mergeDepth > 0
	f.add(name, r.value)
}

func (c *yamlEntryConverter) fail(at *yaml.Node, err error) {
	c.value.errs = append(c.value.errs, ConfigLineError{Line: at.Line, Err: err})
}

// entryPairs returns the keys of an entry. One that is not a mapping stands for its URL, or its list of URLs,
// unless the schema has a ListKey.
func (c *yamlEntryConverter) entryPairs(s *YAMLFlagSchema, n *yaml.Node) []yamlPair {
	if n.Kind == yaml.MappingNode {
		return c.pairs(n)
	}
	key := s.TargetKey
	if n.Kind == yaml.SequenceNode {
		key = cmp.Or(s.ListKey, key)
	}
	return []yamlPair{{&yaml.Node{Value: key, Line: n.Line}, n}}
}

func (c *yamlEntryConverter) withPath(s *YAMLFlagSchema, n *yaml.Node, target string) string {
	path := "/" + strings.TrimPrefix(c.text("path", n), "/")
	if decoded, err := url.PathUnescape(path); err == nil {
		path = decoded
	}
	switch {
	case s.HasOnlyOptions:
		return (&url.URL{Path: path}).EscapedPath() + "#" + strings.TrimPrefix(target, "#")
	case s.HasOptionalTarget && (target == "" || target[0] == '#'):
		return path + target
	case s.HasOptionalTarget:
		return path + "#" + s.TargetKey + "=" + strings.Replace(target, "#", ",", 1)
	case s.Path == EscapedPath:
		return source.Entry(path, target)
	}
	if strings.Contains(path, "=") {
		c.fail(n, errors.New("the path must not contain ="))
	}
	return path + "=" + target
}

// A urlWithOptions holds the parts of URL#options.
type urlWithOptions struct {
	url         string
	credentials map[string]string // by key
	options     []string
	backups     []*yaml.Node
	backup      *YAMLFlagSchema
}

// target returns URL#options for the keys of an entry. prefix precedes the names of its options in error messages.
func (c *yamlEntryConverter) target(s *YAMLFlagSchema, pairs []yamlPair, prefix string) string {
	t, seen, failures := urlWithOptions{credentials: map[string]string{}}, map[string]bool{}, len(c.value.errs)
	if i := slices.IndexFunc(s.Fields, func(f SchemaField) bool { return f.Kind == Backups }); i >= 0 {
		t.backup = s.Fields[i].Item
	}
	for _, p := range pairs {
		field, err := s.field(p.key.Value)
		switch {
		case err != nil:
			c.fail(p.key, err)
		case seen[field.Key]:
			c.fail(p.key, fmt.Errorf("%s is given twice", field.Key))
		case field.Key == s.TargetKey && s.JoinsTargets && p.value.Kind == yaml.SequenceNode:
			var all []string
			for _, item := range c.items(p.value) {
				all = append(all, c.text(field.Key, item))
			}
			t.url = strings.Join(all, ",")
		case field.Key == s.TargetKey:
			c.readURLs(&t, field.Key, p.value)
			c.value.optionLines[prefix] = p.value.Line
		default:
			c.readField(&t, field, p.value)
			c.value.optionLines[prefix+cmp.Or(field.Option, field.Key)+": "] = p.key.Line
		}
		seen[field.Key] = true
	}
	entry, hasList := &yaml.Node{Line: c.value.Line}, seen[s.ListKey] && len(t.options) > 0
	switch {
	case len(c.value.errs) > failures, s.HasOnlyOptions:
	case t.url == "" && !hasList && !s.HasOptionalTarget:
		c.fail(entry, fmt.Errorf("%s%s is missing", prefix, s.TargetKey))
	case t.url != "" && hasList:
		c.fail(entry, fmt.Errorf("give either %s or %s", s.TargetKey, s.ListKey))
	}
	for i, n := range t.backups {
		prefix := fmt.Sprintf("backup %d: ", i+1)
		t.options = append(t.options, pathrule.Field("backup", c.target(t.backup, c.entryPairs(t.backup, n), prefix)))
	}
	return source.WithOptions(t.formatURL(), t.options)
}

// field returns the field with the given key. The error does not quote a key that may be a misplaced secret.
func (s *YAMLFlagSchema) field(key string) (SchemaField, error) {
	var keys []string
	if !s.HasOnlyOptions {
		keys = append(keys, s.TargetKey)
	}
	for _, f := range s.Fields {
		if key == f.Key || key == f.Option && key != "" {
			return f, nil
		}
		keys = append(keys, f.Key)
	}
	if key == s.TargetKey {
		return SchemaField{Key: key}, nil
	}
	hint := DidYouMean(Suggest(cmp.Or(commonGuesses[key], key), keys))
	if hint == "" {
		hint = "; the keys are " + strings.Join(keys, ", ")
	}
	if !keyPattern.MatchString(key) {
		return SchemaField{}, errors.New("unknown key" + hint)
	}
	return SchemaField{}, fmt.Errorf("unknown key %q%s", key, hint)
}

// readURLs reads the URL of an entry. If the entry may have backups, it can be a list in order of preference.
func (c *yamlEntryConverter) readURLs(t *urlWithOptions, key string, n *yaml.Node) {
	if items := c.items(n); len(items) > 0 && t.backup != nil {
		n, t.backups = items[0], slices.Concat(items[1:], t.backups)
	}
	t.url = strings.TrimSpace(c.text(key, n))
}

func (c *yamlEntryConverter) readField(t *urlWithOptions, f SchemaField, n *yaml.Node) {
	option := cmp.Or(f.Option, f.Key)
	add := func(value string) {
		switch {
		case value == "":
		case f.isLiteral:
			t.options = append(t.options, option+"="+value)
		default:
			t.options = append(t.options, pathrule.Field(option, value))
		}
	}
	switch f.Kind {
	case Text:
		add(c.text(f.Key, n))
	case Credential:
		t.credentials[f.Key] = c.text(f.Key, n)
	case Switch, Toggle:
		word := cmp.Or(c.text(f.Key, n), "false")
		switch on, err := strconv.ParseBool(parseYAMLScalar(word)); {
		case err != nil:
			c.fail(n, fmt.Errorf("%s must be true or false", f.Key))
		case on:
			t.options = append(t.options, option)
		case f.Kind == Toggle:
			add("false")
		}
	case Backups:
		t.backups = append(t.backups, c.items(n)...)
	case List, Headers:
		for _, item := range c.items(n) {
			if f.Kind == List || item.Kind != yaml.MappingNode {
				add(c.text(f.Key, item))
				continue
			}
			for _, p := range c.pairs(item) {
				add(p.key.Value + ": " + c.text(f.Key, p.value))
			}
		}
	}
}

// urlStart matches the scheme of a URL, and its user name and password if it has them.
var urlStart = regexp.MustCompile(`^(\w+://)(?:([^/?#:]*)(?::([^/?#]*))?@)?`)

// formatURL returns the URL with its spaces escaped, and with the credentials that were given as keys. It does not
// parse the URL, which may be a pattern.
func (u *urlWithOptions) formatURL() string {
	m := urlStart.FindStringSubmatch(u.url)
	if m == nil {
		return u.url // a file name, or an error that the flag reports
	}
	start := m[0]
	if user, password := u.credentials["username"], u.credentials["password"]; user+password != "" {
		user = strings.ReplaceAll(pathrule.Escape(user), ":", "%3A")
		start = m[1] + cmp.Or(user, m[2]) + ":" + cmp.Or(pathrule.Escape(password), m[3]) + "@"
	}
	return strings.ReplaceAll(start+u.url[len(m[0]):], " ", "%20")
}

// text returns the expanded value of a scalar.
func (c *yamlEntryConverter) text(key string, n *yaml.Node) string {
	if n.Kind != yaml.ScalarNode {
		c.fail(n, fmt.Errorf("%s takes one value; quote it if it begins with [ or {", cmp.Or(key, "a path")))
		return ""
	}
	v, err := readScalar(n)
	if v.isPlain {
		v.Text = onOffWord(key, v.Text)
	}
	if err == nil {
		v.Text, err = c.expander.expand(v.Text)
	}
	if err != nil {
		c.fail(n, err)
	}
	return v.Text
}

// items returns the elements of a sequence. Any other node is a list of one, and null is an empty list.
func (f *yamlFlattener) items(n *yaml.Node) (all []*yaml.Node) {
	switch {
	case n.Tag == "!!null" && n.Anchor == "":
		return nil
	case n.Kind != yaml.SequenceNode:
		return []*yaml.Node{n}
	}
	for _, item := range n.Content {
		if f.remaining--; f.remaining >= 0 {
			all = append(all, cmp.Or(item.Alias, item))
		}
	}
	return all
}

// pairs returns the keys of a mapping, followed by those of its merge keys (<<) that it does not override.
func (f *yamlFlattener) pairs(n *yaml.Node) (all []yamlPair) {
	seen := map[string]bool{}
	for queue := []*yaml.Node{n}; len(queue) > 0 && f.remaining >= 0; queue = queue[1:] {
		if queue[0].Kind != yaml.MappingNode {
			continue
		}
		own := len(all)
		for pair := range slices.Chunk(queue[0].Content, 2) {
			key, value := cmp.Or(pair[0].Alias, pair[0]), cmp.Or(pair[1].Alias, pair[1])
			if f.remaining--; key.Tag == "!!merge" {
				queue = append(queue, f.items(value)...)
			} else if !seen[key.Value] {
				all = append(all, yamlPair{key, value})
			}
		}
		for _, p := range all[own:] {
			seen[p.key.Value] = true
		}
	}
	return all
}
