"""The parts of scripts/reproduce: what is asked for (`plan`), what is expected (`prediction`), what is seen (`meter`), what happens
(`story`), and how it is told (`findings`, `page`). Only Python's standard library."""
