# The configuration of "make docs".  site.sh appends the navigation.
site_name: pg_quorum
site_description: Automatic failover for PostgreSQL, built into the server
# Relative paths in raw HTML, such as <picture>, then work as in the repository.
use_directory_urls: false
theme:
  name: material
  font: false
  features: [navigation.sections, navigation.top, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}
extra_css: [site.css]
markdown_extensions:
  - sane_lists
  - pymdownx.superfences
  - pymdownx.tasklist
  - toc:
      permalink: true
      # The same anchors as in the repository.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
