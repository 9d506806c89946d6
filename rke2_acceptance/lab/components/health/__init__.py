"""What only a health run asks for."""
