name: Set up qwer-q
description: Installs the qwer-q command from a release, or builds and caches it if there is none.

inputs:
  version:
    description: The version to install. Defaults to the version of this action.
    default: ""
  releases:
    description: The URL that has a folder vVERSION with the archives of each release.
    default: https://github.com/jonas/qwer-q/releases/download

runs:
  using: composite
  steps:
    - id: download
      shell: bash
      run: '"$GITHUB_ACTION_PATH/.ci/setup" download'
      env:
        SETUP_VERSION: ${{ inputs.version }}
        SETUP_RELEASES: ${{ inputs.releases }}

    # Restoring and saving are separate steps, so that a job that fails later still fills the cache.
    - id: cache
      if: steps.download.outputs.installed != 'true'
      uses: actions/cache/restore@v6
      with:
        path: ${{ steps.download.outputs.folder }}
        key: ${{ steps.download.outputs.cache-key }}

    - if: steps.download.outputs.installed != 'true' && steps.cache.outputs.cache-hit != 'true'
      shell: bash
      run: '"$GITHUB_ACTION_PATH/.ci/setup" build'
      env:
        SETUP_FOLDER: ${{ steps.download.outputs.folder }}

    - if: steps.download.outputs.installed != 'true' && steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        path: ${{ steps.download.outputs.folder }}
        key: ${{ steps.download.outputs.cache-key }}
