// The choice of audio and subtitles, for both live streams and VOD. A track is a page.Track.

const roleNames = {
	'description': 'audio description', 'supplementary': 'commentary', 'forced-subtitle': 'forced', 'caption': 'SDH',
};

// attempt returns the result of a function, or undefined if it throws.
function attempt(what) {
	try {
		return what();
	} catch {
		return undefined;
	}
}

const baseLanguage = tag => attempt(() => new Intl.Locale(tag).language);

// maximized adds the likely script and region to a tag: zh-TW is zh-Hant-TW.
const maximized = tag => attempt(() => new Intl.Locale(tag).maximize()) ?? {};

function languageName(tag) {
	if (tag === 'qaa') return 'Original'; // in DVB
	return attempt(() => new Intl.DisplayNames('en', { type: 'language' }).of(tag));
}

// choicesOf returns the keys of tracks with distinct names.
function choicesOf(all) {
	const names = all.map(({ language, label, role }, i) => {
		const name = languageName(language);
		const parts = label?.includes(name) ? [label] : [name, label || roleNames[role]];
		return parts.filter(Boolean).join(', ') || `Track ${i + 1}`;
	});
	return all.map(({ key }, i) => [key, names.indexOf(names[i]) < i ? `${names[i]} (${i + 1})` : names[i]]);
}

// inLanguage returns the best track for the first of some languages that has one: by script, role, region, the default
// flag, and then order.
function inLanguage(all, ...tags) {
	for (const tag of tags.filter(baseLanguage)) {
		const shares = part => t => maximized(t.language)[part] === maximized(tag)[part];
		let found = all.filter(t => baseLanguage(t.language) === baseLanguage(tag));
		for (const isBetter of [shares('script'), t => !t.role, shares('region'), t => t.default]) {
			if (found.some(isBetter)) found = found.filter(isBetter);
		}
		if (found.length) return found[0];
	}
}

// preferences holds the viewer's last choices. A frame may have no storage.
const preferences = attempt(() => JSON.parse(localStorage.getItem('weir.tracks'))) || {};

function remember(changes) {
	Object.assign(preferences, changes);
	attempt(() => localStorage.setItem('weir.tracks', JSON.stringify(preferences)));
}

// The key of a track without a language means nothing in another stream.
const preferenceFor = ({ key, language }) => ({ key, language, path: language ? undefined : location.pathname });

const isPreferred = (track, { key, path = location.pathname } = {}) => track.key === key && path === location.pathname;

const tracks = {
	all: [],
	audio: undefined, // the chosen tracks
	subtitles: undefined,
	onChange() {}, // the player replaces it
	hasLanguageInURL: params.has('lang'), // the default track is then the one that it selects

	ofType(type) { return this.all.filter(t => t.type === type); },

	// offer sets the tracks that the player can play.
	offer(all) {
		this.all = all;
		this.update();
	},

	chooseAudio(all = this.ofType('audio')) {
		const main = all.filter(t => !t.role), usual = all.find(t => t.default) || all[0];
		if (this.hasLanguageInURL) return usual;
		const candidates = [...main.filter(t => t === usual), ...main];
		return all.find(t => isPreferred(t, preferences.audio)) ||
			inLanguage(candidates, preferences.audio?.language, ...navigator.languages) || usual;
	},

	// chooseSubtitles returns the subtitles to show when they are on.
	chooseSubtitles() {
		const all = this.ofType('text'), complete = all.filter(t => !t.role || t.role === 'caption');
		return all.find(t => isPreferred(t, preferences.subtitles)) ||
			inLanguage(complete, preferences.subtitles?.language, ...navigator.languages, this.audio?.language) ||
			complete.find(t => t.default) || complete[0] || all[0];
	},

	// wantsSubtitles reports whether they are on. Until the viewer decides, they are if only they have the browser's
	// language.
	wantsSubtitles() {
		const understands = track => !!track && !!inLanguage([track], ...navigator.languages);
		const isForeign = !!this.audio?.language && !understands(this.audio);
		return preferences.showsSubtitles ?? (isForeign && understands(this.chooseSubtitles()));
	},

	update() {
		this.audio = this.chooseAudio();
		const text = this.ofType('text'), chosen = this.wantsSubtitles() ? this.chooseSubtitles() : undefined;
		this.subtitles = chosen || inLanguage(text.filter(t => t.role === 'forced-subtitle'), this.audio?.language);
		audioMenu.show(choicesOf(this.ofType('audio')), this.audio?.key);
		subtitleMenu.show([['', 'Off'], ...choicesOf(text)], chosen?.key ?? '', chosen);
		for (const [key, track] of textTracks) track.mode = key === this.subtitles?.key ? 'showing' : 'hidden';
		this.onChange();
	},
};

const audioNames = {
	'mp4a.69': 'MPEG audio', 'mp4a.6B': 'MPEG audio', 'mp4a.A9': 'DTS', 'mp4a.DD': 'Vorbis', 'ac-3': 'AC-3',
	'ec-3': 'E-AC-3',
};

// missingAudioOf names the codec of the track that the viewer would get, unless that or an equivalent one plays.
function missingAudioOf(all, canDecode) {
	const wanted = tracks.chooseAudio(all);
	const isEquivalent = t => t.language === wanted.language && t.role === wanted.role;
	if (!wanted || all.filter(isEquivalent).some(t => t.codec && canDecode(t.codec))) return undefined;
	return audioNames[wanted.codec] ?? wanted.format ?? wanted.codec;
}

const audioOfFile = JSON.parse(video.dataset.audio ?? '[]');

const audioMenu = new Menu('audio', 'Audio', 'language', key => {
	tracks.hasLanguageInURL = false;
	remember({ audio: preferenceFor(tracks.all.find(t => t.key === key)) });
	tracks.update();
});

const subtitleMenu = new Menu('subtitles', 'Subtitles', 'subtitles', key => {
	remember({ showsSubtitles: !!key, ...key && { subtitles: preferenceFor(tracks.all.find(t => t.key === key)) } });
	tracks.update();
});

subtitleMenu.select.setAttribute('aria-keyshortcuts', 'c');
document.addEventListener('keydown', event => {
	if (event.key !== 'c' || event.ctrlKey || event.metaKey || event.altKey || subtitleMenu.node.hidden) return;
	event.preventDefault();
	remember({ showsSubtitles: !tracks.wantsSubtitles() });
	tracks.update();
	$('notice').textContent = 'Subtitles: ' + subtitleMenu.select.selectedOptions[0].text;
	showBars();
});

const textTracks = new Map(); // by key

function textTrackOf(key) {
	if (!textTracks.has(key)) {
		textTracks.set(key, video.addTextTrack('subtitles', key));
		if (key === tracks.subtitles?.key) textTracks.get(key).mode = 'showing';
	}
	return textTracks.get(key);
}

function removeCues(track, isUnwanted) {
	for (const cue of [...track.cues ?? []].filter(isUnwanted)) track.removeCue(cue);
}

const removeAllCues = () => textTracks.forEach(track => removeCues(track, () => true));

// addCue adds a cue with its WebVTT settings, such as "line:0 align:left", unless the track has it.
function addCue(track, { start, end, settings, text }) {
	const id = `${start} ${settings} ${text}`;
	if (track.cues?.getCueById(id)) return;
	const cue = Object.assign(new VTTCue(start, end, text), { id });
	for (const [, name, value] of settings.matchAll(/\b(line|position|size|align|vertical):([^\s,]+)/g)) {
		if (name === 'line') cue.snapToLines = !value.endsWith('%');
		attempt(() => { cue[name] = /\d/.test(value) ? parseFloat(value) : value; });
	}
	track.addCue(cue);
}
