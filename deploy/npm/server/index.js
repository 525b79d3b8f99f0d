"use strict";

// deploy/dist.sh adds the version and one optional dependency per platform.
const { version, optionalDependencies } = require("./package.json");

exports.binaryPath = function binaryPath() {
  const platform = `${process.platform}-${process.arch}`;
  const name = `quorate-server-${platform}`;
  if (!(name in optionalDependencies)) {
    throw new Error(
      `quorate-server has no binary for ${platform}. Download Quorate or ` +
        "build it from source, and put it on your PATH.",
    );
  }
  try {
    return require.resolve(`${name}/bin/quorate`);
  } catch (cause) {
    throw new Error(
      `quorate-server needs ${name}@${version}, which isn't installed. ` +
        "Reinstall without omitting optional dependencies, or, if you " +
        "installed from a file, install that package's file too. The binary " +
        "requires glibc, so it isn't installed on Alpine.",
      { cause },
    );
  }
};
