// A browser withholds the login cookie when it follows a link from another site. If the user is logged in, this script
// opens the page again from its own site. The query prevents a loop.

if (!location.search) {
	fetch("api/about").then((response) => response.ok && location.replace(`?linked${location.hash}`));
}
