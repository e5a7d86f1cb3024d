// Loads the chunks of HLS playlists into a SourceBuffer, and switches between playlists.

const switchMargin = 0.7; // seconds before the playback position in which media is not replaced: it is being decoded
const maxStep = 0.02; // seconds after the end of the buffer at which a switch leaves no hole: less than a frame

// findBox returns the content of the first MP4 box at a path of types, or undefined.
function findBox(view, type, ...rest) {
	for (let at = 0; at + 8 <= view.byteLength; at += Math.max(8, view.getUint32(at))) {
		if (String.fromCharCode(...new Uint8Array(view.buffer, view.byteOffset + at + 4, 4)) !== type) continue;
		const content = new DataView(view.buffer, view.byteOffset + at + 8, view.getUint32(at) - 8);
		return rest.length ? findBox(content, ...rest) : content;
	}
}

// firstTimestamp returns the DTS in seconds at which the first track of a chunk starts.
function firstTimestamp(init, chunk) {
	const mdhd = findBox(new DataView(init), 'moov', 'trak', 'mdia', 'mdhd');
	const tfdt = findBox(new DataView(chunk), 'moof', 'traf', 'tfdt');
	const ticks = tfdt.getUint8(0) ? Number(tfdt.getBigUint64(4)) : tfdt.getUint32(4);
	return ticks / mdhd.getUint32(mdhd.getUint8(0) ? 20 : 12);
}

const rejectedChunks = new Set(); // the URIs of those that the browser could not parse; they count as gaps

// An HLSStream is the video with any muxed audio, or an audio rendition.
class HLSStream {
	playlist = null; // the one that continues at end; null if loading must start at a keyframe
	bytes = 0;

	// wanted returns the playlist to play.
	constructor(source, wanted, at) {
		this.wanted = wanted;
		this.lastWanted = wanted();
		this.mime = this.lastWanted.mime;
		this.buffer = source.addSourceBuffer(this.mime);
		this.buffer.onerror = () => this.appended && rejectedChunks.add(this.appended);
		this.end = at; // the position up to which it has loaded
	}

	get isComplete() { return this.lastWanted.isComplete && this.end >= this.lastWanted.end - 0.1; }

	// run loads until it is aborted, or throws why it cannot.
	async run(signal) {
		video.addEventListener('seeking', () => this.followSeek(), { signal });
		signal.addEventListener('abort', () => this.loading.abort());
		while (!signal.aborted) {
			const loading = this.loading = new AbortController();
			const timer = setTimeout(() => loading.abort(), 60000); // a connection can die silently
			try {
				if (!await this.loadNext(loading.signal)) await pause(50);
			} catch (err) {
				if (!loading.signal.aborted) throw err;
			} finally {
				clearTimeout(timer);
			}
		}
	}

	// restart makes loading start over at the keyframe before a position.
	restart(at = this.end) {
		this.end = at;
		this.playlist = null;
		this.loading.abort();
	}

	followSeek() {
		const at = Math.min(video.currentTime, video.duration - 0.2), end = bufferedEnd(at, this.buffer.buffered);
		if (end === at || Math.abs(end - this.end) > 1) this.restart(end);
	}

	// loadNext loads one chunk, and reports whether there is more to do at once.
	async loadNext(signal) {
		const previous = this.lastWanted, wanted = this.lastWanted = this.wanted();
		if (wanted !== previous && !quality.has(wanted)) { // the viewer wants to hear another language at once
			this.restart(video.currentTime);
			await this.remove(0, Infinity);
		}
		const entry = wanted !== this.playlist && await this.entryInto(wanted, signal);
		const playlist = entry ? wanted : this.playlist;
		if (!entry && this.end > video.currentTime + ahead) return false;
		const chunk = entry || await playlist?.after(this.end, signal);
		signal.throwIfAborted();
		if (!chunk) return false;
		chunk.isGap ||= rejectedChunks.has(chunk.uri);
		const isMissing = chunk.isGap || chunk.start > this.end + 1;
		if (isMissing) playlist.failed = Date.now();
		const hasSubstitute = isMissing && this.wanted() !== playlist;
		if (hasSubstitute || chunk.isGap) {
			this.restart(hasSubstitute ? this.end : chunk.end);
			return true;
		}
		await this.append(playlist, chunk, signal);
		signal.throwIfAborted();
		const isUnderPlayhead = chunk.start < video.currentTime && !video.seeking && video.played.length > 0;
		if (entry) this.needsSeek = isUnderPlayhead;
		[this.playlist, this.end] = [playlist, chunk.end];
		if (this.needsSeek && this.end > video.currentTime + 0.2) {
			this.needsSeek = false;
			video.currentTime += 0; // or the browser freezes the video until the next keyframe
		}
		await this.remove(0, video.currentTime - behind);
		return true;
	}

	// entryInto returns the chunk at which to switch to a playlist, or undefined if the time has not come. That is a
	// keyframe between the playback position and the end of the buffer, so that GOPs need not be aligned. Only if the
	// current playlist cannot go on may it be an earlier one.
	async entryInto(playlist, signal) {
		const next = await playlist.after(this.playlist ? this.end - switchMargin : this.end, signal);
		const listed = playlist.chunks.filter(c => c.start < this.end + 0.1);
		const keys = listed.slice(listed.findLastIndex(c => c.isGap) + 1).filter(c => c.isKey);
		const timely = keys.filter(c => c.start > video.currentTime + switchMargin && c.start < this.end + maxStep);
		if (this.playlist) {
			if (listed.at(-1)?.isGap) playlist.failed = Date.now();
			const savesBandwidth = !quality.chosen && playlist.peak < this.playlist.peak;
			// Playback must not reach the keyframe before its download has ended.
			const margin = Math.min(2, (this.end - video.currentTime) / 2);
			return savesBandwidth ? timely.at(-1) : timely.find(c => c.start > video.currentTime + margin);
		}
		if (!next || next.isKey || next.isGap) return next;
		return keys.at(-1) ?? { ...next, isGap: true }; // it cannot be decoded
	}

	async append(playlist, chunk, signal) {
		const initURL = chunk.init && resolve(chunk.init, playlist.url);
		const [init, data] = await Promise.all([
			initURL === this.initURL ? this.init : get(initURL, signal).then(response => response.arrayBuffer()),
			this.download(playlist, chunk, signal),
		]);
		if (video.error) throw new Error('The browser could not decode the stream.');
		if (playlist.mime !== this.mime) this.buffer.changeType(this.mime = playlist.mime);
		if (init !== this.init) await this.appendBytes(init, signal);
		[this.init, this.initURL] = [init, initURL];
		if (init && playlist.hasDates) {
			this.buffer.timestampOffset = offsetOf(chunk, firstTimestamp(init, data));
		} else if (!init && Math.abs(this.buffer.timestampOffset - chunk.start) > maxDrift) {
			this.buffer.timestampOffset = chunk.start; // the browser advances it for MP3, which has no timestamps
		}
		this.appended = chunk.uri;
		await this.appendBytes(data, signal);
		this.appended = undefined;
	}

	// download returns the bytes of a chunk. It gives up one of a variant if the buffer would run out first.
	async download(playlist, chunk, signal) {
		const began = performance.now(), elapsed = () => (performance.now() - began) / 1000, pieces = [];
		let bytes = 0;
		const timer = quality.has(playlist) && setInterval(() => {
			const throughput = 8 * bytes / elapsed(), buffered = this.end - video.currentTime;
			const isLate = playlist.average * (chunk.end - chunk.start) / throughput - elapsed() > buffered / 2;
			if (elapsed() > 0.9 && isLate && quality.abandon(playlist, throughput)) this.restart();
		}, 250);
		try {
			const response = await get(resolve(chunk.uri, playlist.url), signal), firstByte = elapsed();
			for (let reader = response.body.getReader(), read; !(read = await reader.read()).done;) {
				pieces.push(read.value);
				bytes += read.value.length;
			}
			if (quality.has(playlist)) quality.measure(bytes, elapsed(), firstByte);
			return await new Blob(pieces).arrayBuffer();
		} finally {
			this.bytes += bytes;
			clearInterval(timer);
		}
	}

	async appendBytes(data, signal) {
		for (;; await pause(200)) {
			signal.throwIfAborted();
			try {
				return await changeBuffer(this.buffer, () => this.buffer.appendBuffer(data));
			} catch (err) {
				if (err.name !== 'QuotaExceededError') throw err;
			}
			// The browser's byte quota may be less than ahead and behind need.
			await this.remove(0, video.currentTime - 2);
			await this.remove(video.currentTime + ahead, Infinity);
		}
	}

	async remove(from, to) {
		if (to > from && from < video.duration) await changeBuffer(this.buffer, () => this.buffer.remove(from, to));
	}
}
