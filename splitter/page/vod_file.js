'use strict';

const video = document.querySelector('video');
video.onerror = () => { document.getElementById('message').textContent = 'This browser cannot play the film.'; };
video.src = video.dataset.file + location.search; // the page's own query may have a token
