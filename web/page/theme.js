// Applies the user's color scheme before the first paint. Without a stored choice, the system setting applies.
(() => {
	let theme;
	try {
		theme = localStorage.getItem("mosaik-theme");
	} catch {
		return; // Storage is disabled.
	}
	if (theme === "dark" || theme === "light") {
		document.documentElement.dataset.theme = theme;
	}
})();
